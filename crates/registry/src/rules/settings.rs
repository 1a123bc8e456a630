//! `/config` and `/mode`. A scope with settings of its own inherits none, not even those it lacks. `[P]`

use ottla_schemas::Policy;
use ottla_types::SortedMap;
use serde_json::{Value, json};

use super::{Call, Decided, Decision, commit, no_subject, respond};
use crate::content::Metadata;
use crate::error::{Code, Error};
use crate::record::{Config, Record};
use crate::request::{Fields, Right};
use crate::subject::{ALL_CONTEXTS, context_of, has_prefix, is_context, join, qualify};
use crate::tasks::Level;

pub const IMPORT: &str = "IMPORT";
const READWRITE: &str = "READWRITE";
const READONLY_OVERRIDE: &str = "READONLY_OVERRIDE";
const MODES: [&str; 4] = [READWRITE, "READONLY", READONLY_OVERRIDE, IMPORT];

/// The level has one name in records and GET, and another in PUT.
const STORED_LEVEL: &str = "compatibilityLevel";
const SENT_LEVEL: &str = "compatibility";
const POLICY: &str = "compatibilityPolicy";
const LENIENT: &str = "LENIENT";

/// Returns the value that applies to a scope: its own, that of its context, or that of all contexts.
pub fn inherited<'s, T>(all: &'s SortedMap<String, T>, scope: &str) -> Option<&'s T> {
    all.get(scope)
        .or_else(|| all.get(&join(context_of(scope), "")))
        .or_else(|| all.get(ALL_CONTEXTS))
}

impl<'a> Call<'a> {
    /// Null if it is not set.
    pub(super) fn setting(&self, scope: &str, name: &str) -> &'a Value {
        inherited(&self.state.configs, scope).and_then(|it| it.get(name)).unwrap_or(&Value::Null)
    }

    pub(super) fn level(&self, scope: &str) -> Level {
        let stored = self.setting(scope, STORED_LEVEL).as_str();
        stored.and_then(Level::from_name).unwrap_or(self.defaults.level)
    }

    pub(super) fn policy(&self, scope: &str) -> Policy {
        match self.setting(scope, POLICY).as_str() {
            Some(name) if name.eq_ignore_ascii_case(LENIENT) => Policy::Lenient,
            _ => Policy::Strict,
        }
    }

    pub(super) fn mode(&self, scope: &str) -> &'a str {
        let overriding = self.state.modes.get(ALL_CONTEXTS).filter(|it| *it == READONLY_OVERRIDE);
        overriding.or_else(|| inherited(&self.state.modes, scope)).map_or(READWRITE, String::as_str)
    }

    pub(super) fn require_writable(&self, scope: &str) -> Result<(), Error> {
        match self.mode(scope) {
            READWRITE | IMPORT => Ok(()),
            mode => Err(Code::NotPermitted.because(format!("{} is in mode {mode}", title(scope)))),
        }
    }

    fn effective_config(&self, scope: &str) -> Config {
        let mut config = inherited(&self.state.configs, scope).cloned().unwrap_or_default();
        config.insert(STORED_LEVEL.to_owned(), self.level(scope).name().into());
        config
    }

    fn require_readable(&self, scope: &str, is_set: bool, code: Code) -> Result<(), Error> {
        if !is_context(scope) {
            self.require(Right::Read(scope))?;
        }
        match is_set || scope.is_empty() || self.request.flag("defaultToGlobal") {
            true => Ok(()),
            false => Err(code.because(format!("{} has no such setting of its own", title(scope)))),
        }
    }

    fn require_configure(&self, scope: &str) -> Result<(), Error> {
        self.require(if is_context(scope) { Right::Administer } else { Right::Configure(scope) })
    }

    pub(super) fn read_config(&self, scope: &str) -> Decided {
        self.require_readable(scope, self.state.configs.contains_key(scope), Code::NoConfig)?;
        respond(&self.effective_config(scope))
    }

    pub(super) fn set_config(&self, scope: String) -> Decided {
        self.require_configure(&scope)?;
        let mut config = self.state.configs.get(&scope).cloned().unwrap_or_default();
        let fields = self.request.fields()?;
        update(&mut config, &fields)?;
        // An alias redirects the changes of users with more rights.
        if let Some(alias) =
            fields.text("alias")?.filter(|it| !it.is_empty() && !is_context(&scope))
        {
            let target = qualify(context_of(&scope), &alias);
            self.require(Right::Register(&target))?;
            self.require(Right::Delete(&target))?;
        }
        self.admit(&scope)?;
        self.require_writable(&scope)?;
        let mut body = config.clone();
        if let Some(level) = body.remove(STORED_LEVEL) {
            body.insert(SENT_LEVEL.to_owned(), level);
        }
        let is_sent = |name| fields.0.get(name).is_some_and(Value::is_object);
        let warning = (is_sent("defaultRuleSet") || is_sent("overrideRuleSet"))
            .then(|| format!("{} cannot have a default or overriding ruleSet", title(&scope)));
        Ok(Decision { warning, ..commit(vec![Record::Config(scope, Some(config))], &body)? })
    }

    pub(super) fn delete_config(&self, scope: String) -> Decided {
        self.require_configure(&scope)?;
        if !scope.is_empty() && !self.state.configs.contains_key(&scope) {
            return Err(no_subject(&scope).into());
        }
        self.require_writable(&scope)?;
        let body = self.effective_config(&scope);
        commit(vec![Record::Config(scope, None)], &body)
    }

    pub(super) fn read_mode(&self, scope: &str) -> Decided {
        self.require_readable(scope, self.state.modes.contains_key(scope), Code::NoMode)?;
        respond(&json!({ "mode": self.mode(scope) }))
    }

    fn require_mutable_mode(&self) -> Result<(), Error> {
        self.require(Right::Administer)?;
        let fixed = || Code::NotPermitted.because("Modes cannot change: mode.mutability is false");
        self.defaults.is_mode_mutable.ok_or_else(fixed)
    }

    pub(super) fn set_mode(&self, scope: String) -> Decided {
        self.require_mutable_mode()?;
        let fields = self.request.fields()?;
        if fields.0.get("mode").is_some_and(Value::is_null) {
            let record = self.state.modes.get(&scope).map(|_| Record::Mode(scope.clone(), None));
            return commit(Vec::from_iter(record), &json!({ "mode": null }));
        }
        let sent = fields.text("mode")?.unwrap_or_default();
        let Some(mode) = MODES.into_iter().find(|it| it.eq_ignore_ascii_case(&sent)) else {
            let reason = format!("Invalid mode: use one of {}", MODES.join(", "));
            return Err(Code::InvalidMode.because(reason).into());
        };
        // A full registry must be able to leave READONLY, in order to delete.
        if !self.state.modes.contains_key(&scope) {
            self.admit(&scope)?;
        }
        let begins_import = mode == IMPORT && self.mode(&scope) != IMPORT;
        let mut records = match begins_import && !self.request.flag("force") {
            true => self.clear(&scope)?,
            false => Vec::new(),
        };
        records.push(Record::Mode(scope, Some(mode.to_owned())));
        commit(records, &json!({ "mode": sent }))
    }

    /// Removes the deleted versions of a scope that has no others.
    fn clear(&self, scope: &str) -> Result<Vec<Record>, Error> {
        let versions = self.state.in_scope(scope);
        if versions.iter().any(|it| !it.is_deleted) {
            let reason = format!("{} has schemas; force=true imports beside them", title(scope));
            return Err(Code::NotPermitted.because(reason));
        }
        let is_cleared = |it: &str| it == scope || (is_context(scope) && has_prefix(it, scope));
        for version in &versions {
            self.require_unreferenced(version, |it| !is_cleared(&it.subject))?;
        }
        let mut records = self.tombstones(scope, &versions);
        records.push(Record::Clear(scope.to_owned(), true));
        Ok(records)
    }

    pub(super) fn delete_mode(&self, scope: String) -> Decided {
        self.require_mutable_mode()?;
        let is_recursive = is_context(&scope) && self.request.flag("recursive");
        let body = match scope.is_empty() || self.state.modes.contains_key(&scope) {
            true => json!({ "mode": self.mode(&scope) }),
            false if is_recursive => json!({}),
            false => return Err(no_subject(&scope).into()),
        };
        let scopes = self.state.modes.keys();
        let scopes = scopes.filter(|it| **it == scope || (is_recursive && has_prefix(it, &scope)));
        let records = scopes.map(|it| Record::Mode(it.clone(), None)).collect();
        commit(records, &body)
    }
}

/// Takes over the settings that a request has. Null removes one.
fn update(config: &mut Config, fields: &Fields) -> Result<(), Error> {
    if let Some(name) = fields.text(SENT_LEVEL)? {
        let level = Level::from_name(&name).ok_or_else(|| {
            let all = Level::NAMES.join(", ");
            Code::InvalidLevel.because(format!("Invalid compatibility level: use one of {all}"))
        })?;
        config.insert(STORED_LEVEL.to_owned(), level.name().into());
    }
    for (name, sent) in &fields.0 {
        if sent.is_null() {
            config.remove(if name == SENT_LEVEL { STORED_LEVEL } else { name });
        }
        let value = match name.as_str() {
            "alias" | "compatibilityGroup" => fields.text(name)?.map(Value::from),
            POLICY => match fields.text(name)?.map(|it| it.to_ascii_uppercase()) {
                Some(policy) if policy != LENIENT && policy != "STRICT" => {
                    let reason = format!("Invalid {POLICY}: use STRICT or {LENIENT}");
                    return Err(Code::InvalidLevel.because(reason));
                }
                policy => policy.map(Value::from),
            },
            "normalize" | "validateFields" | "validateNewSchemas" | "validateRules" => {
                fields.flag(name)?.map(Value::from)
            }
            "defaultMetadata" | "overrideMetadata" => {
                fields.metadata(name)?.map(Metadata::into_json)
            }
            _ => None,
        };
        config.extend(value.map(|value| (name.clone(), value)));
    }
    Ok(())
}

fn title(scope: &str) -> String {
    match is_context(scope) {
        true => format!("Context '{}'", context_of(scope)),
        false => format!("Subject '{scope}'"),
    }
}
