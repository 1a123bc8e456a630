//! Registers a schema with the files that it uses, or tells whether a registry would take them.

use std::path::PathBuf;

use ottla_schemas::project::{Unit, is_builtin_import, outline};
use ottla_schemas::{Budget, Format, Policy, Reference, Schema, SchemaError};
use ottla_types::SortedSet;

use super::client::{SchemaReference, context_of, invalid};
use super::name_clashes::longer_subject;
use super::{Loader, Project, RegistryClient, RegistryError, SchemaVersion};

pub struct Registration {
    format: Format,
    /// The references, each after those that it uses, and then the schema for `subject`.
    units: Vec<Unit>,
    /// The texts of the units as their files have them.
    written: Vec<String>,
    /// The usual subject and the path of each JSON Schema.
    json_files: Vec<(String, PathBuf)>,
    /// The schema is also valid without its references, which only serve its options.
    stands_alone: bool,
    pub subject: String,
    /// References that the user has registered and named.
    named_references: Vec<SchemaReference>,
    pub normalize: bool,
    pub warnings: Vec<String>,
    /// The first of the warnings about files that compete for an import.
    pub ambiguity: Option<String>,
    /// True if one of the warnings is about a reference that is left out.
    pub lacks_references: bool,
    /// Names a file and a line whose `doc` string has invalid bytes.
    pub damage: Option<String>,
}

impl Registration {
    /// For a text that is sent as it is.
    pub fn of_text(
        subject: &str,
        format: Format,
        text: String,
        references: Vec<SchemaReference>,
    ) -> Self {
        Self {
            format,
            units: vec![Unit { name: subject.into(), text, references: Vec::new() }],
            written: Vec::new(),
            json_files: Vec::new(),
            stands_alone: false,
            subject: subject.into(),
            named_references: references,
            normalize: false,
            warnings: Vec::new(),
            ambiguity: None,
            lacks_references: false,
            damage: None,
        }
    }

    /// Reads a schema and the files that it uses. It fails if a `doc` string has invalid bytes.
    pub fn load(subject: &str, loader: Loader, type_name: Option<&str>) -> Result<Self, String> {
        let mut loaded = Self::load_with_damage(subject, loader, type_name)?;
        loaded.damage.take().map_or(Ok(loaded), Err)
    }

    /// Does the same, but leaves such a fault in [`Self::damage`]. Seed folders that loaded once must
    /// still load.
    pub fn load_with_damage(
        subject: &str,
        loader: Loader,
        type_name: Option<&str>,
    ) -> Result<Self, String> {
        let single =
            loader.single_file().filter(|file| type_name.is_none() && !file.text.trim().is_empty());
        let Some((format, text, damage)) =
            single.map(|it| (it.format, it.text.clone(), it.damage()))
        else {
            return Self::of_project(subject, &loader.load(type_name)?);
        };
        // The registry is the judge of a file that needs no other. It may know more than our parsers.
        if !needs_other_files(format, &text) {
            return Ok(Self { damage, ..Self::of_text(subject, format, text, Vec::new()) });
        }
        let stands_alone = Schema::parse(format, &text, &[]).is_ok_and(|it| it.validate().is_ok());
        match loader.load(None).and_then(|project| Self::of_project(subject, &project)) {
            Err(reason) if stands_alone => {
                Ok(Self { damage, ..Self::alone(subject, format, text, &reason) })
            }
            loaded => Ok(Self { stands_alone, ..loaded? }),
        }
    }

    fn alone(subject: &str, format: Format, text: String, reason: &str) -> Self {
        let warning =
            format!("its imports are left out, so some deserializers will fail: {reason}");
        Self {
            warnings: vec![warning],
            lacks_references: true,
            ..Self::of_text(subject, format, text, Vec::new())
        }
    }

    /// If the registry would refuse, references whose subjects belong to other files get their own.
    pub fn apart_from_namesakes(mut self, registry: &RegistryClient<'_>) -> Self {
        if self.json_files.len() < 2 || !matches!(self.incompatibilities(registry), Ok(Some(_))) {
            return self;
        }
        let (context, last) = (context_of(&self.subject), self.units.len() - 1);
        for (subject, file) in &self.json_files {
            if let Some(at) = self.units[..last].iter().position(|unit| unit.name == *subject)
                && let Some(longer) = longer_subject(registry, context, subject, file)
                && !self.subjects().contains(&[context, &longer].concat())
            {
                self.units[at].name = longer;
            }
        }
        self
    }

    /// Leaves out the references if the schema does not need them, and only they would be refused.
    pub fn without_refused_references(self, registry: &RegistryClient<'_>) -> Self {
        if let (true, [_, .., text]) = (self.stands_alone, &self.written[..])
            && let Ok(Some(reasons)) = self.incompatibilities(registry)
            && let alone =
                Self::alone(&self.subject, self.format, text.clone(), &reasons.join(". "))
            && alone.incompatibilities(registry) == Ok(None)
        {
            return alone;
        }
        self
    }

    fn of_project(subject: &str, project: &Project) -> Result<Self, String> {
        let mut this = Self::of_text(subject, project.format(), String::new(), Vec::new());
        this.units = project.units()?;
        this.damage = project.damage();
        this.json_files = project.json_files_on_disk();
        this.written = this.units.iter().map(|unit| unit.text.clone()).collect();
        this.warnings = [&project.warnings[..], &project.gaps].concat();
        this.ambiguity.clone_from(&project.ambiguity);
        this.lacks_references = !project.gaps.is_empty();
        if this.lacks_references {
            this.warnings.push("a reference is missing, so some deserializers will fail.".into());
        }
        let last = this.units.len() - 1;
        // A registry takes an empty text for the subject's latest schema.
        if let Some(empty) = this.units.iter().find(|it| it.text.trim().is_empty()) {
            return Err(format!("{}: the schema is empty", empty.name));
        }
        if this.subjects()[..last].contains(&this.subject) {
            return Err(
                project.error(&format!("one of its references needs the subject {subject}"))
            );
        }
        // Whether Avro's defaults and a $ref to a URL are valid depends on the registry.
        let is_checked = this.format == Format::Protobuf || this.format == Format::Json && last > 0;
        let mut budget = Budget::default();
        for at in (0..=last).filter(|_| is_checked) {
            let schema = this.parse(at, &mut budget).and_then(|it| it.validate().map(|()| it));
            let schema = schema.map_err(|error| match at == last {
                true => project.error(&error),
                false => project.error(&format!("{}: {error}", this.units[at].name)),
            })?;
            // Serializers look their files up in this spelling, and would add a version to another.
            if last > 0
                && let Some(text) = schema.compiled_text()
            {
                this.units[at].text = text;
            }
        }
        Ok(this)
    }

    /// Those of the references, and then that of the schema.
    pub fn subjects(&self) -> Vec<String> {
        let references = self.units[..self.units.len() - 1].iter();
        let subjects = references.map(|unit| [context_of(&self.subject), &unit.name].concat());
        subjects.chain([self.subject.clone()]).collect()
    }

    /// Returns the schema's id. What the registry has already is left as it is.
    pub fn register(&self, registry: &RegistryClient<'_>) -> Result<i64, RegistryError> {
        registry.register(&self.subject, &self.request(registry, true)?, self.normalize)
    }

    /// The schema as the registry will read it.
    pub fn schema(&self) -> Result<Schema, SchemaError> {
        self.parse(self.units.len() - 1, &mut Budget::default())
    }

    /// The schema with the versions of its references. Those that the registry lacks are added, or
    /// else an error.
    pub fn request(
        &self,
        registry: &RegistryClient<'_>,
        adds_references: bool,
    ) -> Result<SchemaVersion, RegistryError> {
        // A refusal should not leave some of the references behind. The user may lack the rights
        // for this check, and then the registry refuses in its turn.
        if adds_references
            && self.units.len() > 1
            && let Ok(Some(reasons)) = self.incompatibilities(registry)
        {
            return Err(invalid(&format!("nothing was registered: {}", reasons.join(". "))));
        }
        let mut versions = Vec::new();
        let lost = || invalid("the registry does not find a reference that it has just taken");
        for subject in &self.subjects()[..self.units.len() - 1] {
            let schema = self.next_request(&versions).ok_or_else(lost)?;
            let mut version = self.look_up(registry, subject, &versions)?;
            if version.is_none() {
                if !adds_references {
                    return Err(invalid(&format!("its reference {subject} is not registered")));
                }
                registry.register(subject, &schema, self.normalize)?;
                version = registry.look_up(subject, &schema, self.normalize)?;
            }
            versions.push(version.and_then(|it| it.version));
        }
        let mut request = self.next_request(&versions).ok_or_else(lost)?;
        if self.written.last().is_some_and(|text| *text != request.schema)
            && let Ok(Some(found)) = self.look_up(registry, &self.subject, &versions)
        {
            request.schema = found.schema;
        }
        Ok(request)
    }

    /// The version of the next unit. A file that was registered on its own has its own spelling.
    fn look_up(
        &self,
        registry: &RegistryClient<'_>,
        subject: &str,
        versions: &[Option<i32>],
    ) -> Result<Option<SchemaVersion>, RegistryError> {
        let Some(mut request) = self.next_request(versions) else { return Ok(None) };
        let found = registry.look_up(subject, &request, self.normalize)?;
        match self.written.get(versions.len()) {
            Some(text) if found.is_none() && *text != request.schema => {
                request.schema.clone_from(text);
                registry.look_up(subject, &request, self.normalize)
            }
            _ => Ok(found),
        }
    }

    /// Why one of the subjects would refuse its schema; `None` if none would. It writes nothing.
    pub fn incompatibilities(
        &self,
        registry: &RegistryClient<'_>,
    ) -> Result<Option<Vec<String>>, RegistryError> {
        let mut versions = Vec::new();
        let mut budget = Budget::default();
        for subject in self.subjects() {
            let request = self.next_request(&versions);
            let version = match self.units.len() {
                1 => None,
                _ => self.look_up(registry, &subject, &versions)?,
            };
            let reasons = match request {
                _ if version.is_some() => None,
                Some(schema) => registry.incompatibilities(&subject, &schema, self.normalize)?,
                // A registry cannot read a schema before it has its references.
                None => compare(registry, &subject, &self.parse(versions.len(), &mut budget)?)?,
            };
            if let Some(mut reasons) = reasons {
                if subject != self.subject {
                    reasons.insert(0, format!("The subject {subject} would refuse its file"));
                }
                return Ok(Some(reasons));
            }
            versions.push(version.and_then(|it| it.version));
        }
        Ok(None)
    }

    /// Returns the version that has each of the [`subjects`](Self::subjects)' schemas, if there is one.
    pub fn registered_versions(
        &self,
        registry: &RegistryClient<'_>,
    ) -> Result<Vec<Option<i32>>, RegistryError> {
        let mut versions = Vec::new();
        for subject in self.subjects() {
            versions.push(self.look_up(registry, &subject, &versions)?.and_then(|it| it.version));
        }
        Ok(versions)
    }

    /// Returns the values that change their meaning between the schema and those of the subject's
    /// `versions` that its level compares it with, or `None` if there are none.
    pub fn changed_meanings(
        &self,
        registry: &RegistryClient<'_>,
        versions: &[i32],
    ) -> Result<Option<Vec<String>>, RegistryError> {
        if self.format != Format::Avro || versions.is_empty() {
            return Ok(None);
        }
        let level = match registry.compatibility(&self.subject) {
            Err(error) if !error.is_outage() => "FULL".to_owned(),
            level => level?,
        };
        if level == "NONE" {
            return Ok(None);
        }
        let new = match self.next_request(&[]).filter(|_| self.units.len() == 1) {
            Some(only) => {
                registry.load(&SchemaVersion { subject: Some(self.subject.clone()), ..only })?.0
            }
            None => self.schema()?,
        };
        by_level(registry, &self.subject, &level, versions, &new, &Schema::changed_meanings)
    }

    /// For the unit after those with these versions. `None` if one that it uses is not registered.
    fn next_request(&self, versions: &[Option<i32>]) -> Option<SchemaVersion> {
        let unit = &self.units[versions.len()];
        let mut references = self.named_references.clone();
        for (name, at) in &unit.references {
            let subject = self.units[*at].name.clone();
            references.push(SchemaReference {
                name: name.clone(),
                subject,
                version: versions[*at]?,
            });
        }
        Some(SchemaVersion {
            schema_type: self.format.name().into(),
            schema: unit.text.clone(),
            references: Some(references),
            ..SchemaVersion::default()
        })
    }

    /// A unit with just the references that a registry will give it.
    fn parse(&self, at: usize, budget: &mut Budget) -> Result<Schema, SchemaError> {
        let mut used = SortedSet::new();
        let mut stack = vec![at];
        while let Some(next) = stack.pop() {
            budget.spend(1 + self.units[next].text.len() / 32)?;
            for (name, at) in &self.units[next].references {
                stack.extend(used.insert((*at, name)).then_some(*at));
            }
        }
        let references =
            used.iter().map(|(at, name)| Reference { name, text: &self.units[*at].text });
        Schema::parse(self.format, &self.units[at].text, &Vec::from_iter(references))
    }
}

impl From<SchemaError> for RegistryError {
    fn from(error: SchemaError) -> Self {
        invalid(&error.to_string())
    }
}

fn needs_other_files(format: Format, text: &str) -> bool {
    match format {
        // A $ref can name a part of the same file by its $id.
        Format::Json => Schema::parse(format, text, &[]).is_ok_and(|it| it.validate().is_err()),
        _ => {
            outline(format, text).is_ok_and(|it| !it.imports.iter().all(|it| is_builtin_import(it)))
        }
    }
}

/// Compares a schema with a subject's versions here, as the subject's level demands.
fn compare(
    registry: &RegistryClient<'_>,
    subject: &str,
    new: &Schema,
) -> Result<Option<Vec<String>>, RegistryError> {
    let config = registry.config(subject)?;
    if config["validateNewSchemas"] != false
        && let Err(error) = new.validate()
    {
        return Ok(Some(vec![format!("Invalid schema: {error}")]));
    }
    let versions = match registry.versions(subject) {
        Err(RegistryError::Refused { status: 404, .. }) => return Ok(None),
        versions => versions?,
    };
    let level = config["compatibilityLevel"].as_str().unwrap_or("BACKWARD");
    let policy =
        if config["compatibilityPolicy"] == "LENIENT" { Policy::Lenient } else { Policy::Strict };
    by_level(registry, subject, level, &versions, new, &|reader, writer, budget| {
        reader.incompatibilities(writer, policy, budget)
    })
}

/// Returns why a reader's schema does not fit a writer's.
type Judge<'j> = dyn Fn(&Schema, &Schema, &mut Budget) -> Result<Vec<String>, SchemaError> + 'j;

/// Judges a schema with the versions and in the directions that the level names.
fn by_level(
    registry: &RegistryClient<'_>,
    subject: &str,
    level: &str,
    versions: &[i32],
    new: &Schema,
    judge: &Judge<'_>,
) -> Result<Option<Vec<String>>, RegistryError> {
    let count =
        if level.ends_with("TRANSITIVE") { usize::MAX } else { usize::from(level != "NONE") };
    for &number in versions.iter().rev().take(count) {
        let (old, _) = registry.load(&registry.version(subject, Some(number))?)?;
        for (direction, reader, writer) in [("BACKWARD", new, &old), ("FORWARD", &old, new)] {
            if level.starts_with(direction) || level.starts_with("FULL") {
                let mut reasons = judge(reader, writer, &mut Budget::default())?;
                if !reasons.is_empty() {
                    reasons.insert(
                        0,
                        format!("It is not {direction} compatible with version {number}"),
                    );
                    return Ok(Some(reasons));
                }
            }
        }
    }
    Ok(None)
}
