//! `kafka-delegation-tokens`: creates, renews, expires and describes delegation tokens.

use std::io::Write;

use base64::Engine as _;
use bytes::Bytes;
use clap::Parser;
use ottla_client::{Client, check};
use ottla_protocol::Request;
use ottla_protocol::messages::create_delegation_token_request::{
    CreatableRenewers, CreateDelegationTokenRequest,
};
use ottla_protocol::messages::describe_delegation_token_request::{
    DescribeDelegationTokenOwner, DescribeDelegationTokenRequest,
};
use ottla_protocol::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use ottla_protocol::messages::expire_delegation_token_request::ExpireDelegationTokenRequest;
use ottla_protocol::messages::renew_delegation_token_request::RenewDelegationTokenRequest;
use ottla_security::Principal;
use ottla_security::credentials::BASE64;
use ottla_types::JavaTrim as _;

use crate::dates::DateFormat;
use crate::{Connect, Console, Failure, Given, Tool};

/// Issues and manages delegation tokens, with which a client logs in for a user for a limited time.
#[derive(Debug, Parser)]
pub struct Options {
    #[command(flatten)]
    connect: Connect,
    /// Creates a token.
    #[arg(long)]
    create: bool,
    /// Extends a token.
    #[arg(long)]
    renew: bool,
    /// Ends a token, now or later.
    #[arg(long)]
    expire: bool,
    /// Shows the tokens that this user may see.
    #[arg(long)]
    describe: bool,
    /// The owner of the new token, or the user whose tokens are shown.
    #[arg(long, value_name = "User:NAME")]
    owner_principal: Vec<String>,
    /// A user who may renew and expire the new token. Can be repeated.
    #[arg(long, value_name = "User:NAME")]
    renewer_principal: Vec<String>,
    /// How long the new token can be renewed; -1 for delegation.token.max.lifetime.ms.
    #[arg(long, value_name = "MILLISECONDS", allow_negative_numbers = true)]
    max_life_time_period: Option<i64>,
    /// How long the token is valid from now; -1 for delegation.token.expiry.time.ms.
    #[arg(long, value_name = "MILLISECONDS", allow_negative_numbers = true)]
    renew_time_period: Option<i64>,
    /// When the token ends, from now; -1 for at once.
    #[arg(long, value_name = "MILLISECONDS", allow_negative_numbers = true)]
    expiry_time_period: Option<i64>,
    /// The HMAC of the token, in base64.
    #[arg(long)]
    hmac: Option<String>,
}

impl Tool for Options {
    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        self.check(given)?;
        let client = &mut self.connect.client("adminclient-1")?;
        match (self.create, self.renew, self.expire) {
            (true, ..) => self.create(client, console.out),
            (_, true, _) => self.renew(client, console.out),
            (.., true) => self.expire(client, console.out),
            _ => self.describe(client, console.out),
        }
    }
}

impl Options {
    fn check(&self, given: &Given<'_>) -> Result<(), Failure> {
        let actions = [self.create, self.renew, self.expire, self.describe];
        if actions.iter().filter(|chosen| **chosen).count() != 1 {
            return Err(Failure::Usage(
                "Command must include exactly one action: --create, --renew, --expire or --describe"
                    .into(),
            ));
        }
        given.require(&["bootstrap-server", "command-config"])?;
        let (life, renew, expiry) =
            ("max-life-time-period", "renew-time-period", "expiry-time-period");
        let rules: [(&str, &[&str], &[&str]); 4] = [
            ("create", &[life], &["hmac", renew, expiry]),
            ("renew", &["hmac", renew], &["renewer-principal", life, expiry, "owner-principal"]),
            ("expire", &["hmac", expiry], &[life, renew, "owner-principal"]),
            ("describe", &[], &[renew, life, "hmac", expiry]),
        ];
        for (action, required, excluded) in rules.into_iter().filter(|rule| given.has(rule.0)) {
            given.require(required)?;
            given.exclude(action, excluded)?;
        }
        Ok(())
    }

    fn create(&self, client: &mut Client, out: &mut dyn Write) -> Result<(), Failure> {
        let renewers = principals(&self.renewer_principal)?;
        let max_lifetime_ms = self.max_life_time_period.unwrap_or(-1);
        writeln!(
            out,
            "Calling create token operation with renewers :{} , max-life-time-period \
             :{max_lifetime_ms}",
            list(renewers.iter().map(Principal::to_string))
        )?;
        let owner = principals(&self.owner_principal)?.into_iter().next();
        let (kind, name) = owner.map(|owner| (owner.kind, owner.name)).unzip();
        let renewer = |it: &Principal| CreatableRenewers {
            principal_type: it.kind.clone(),
            principal_name: it.name.clone(),
            ..Default::default()
        };
        let mut request = CreateDelegationTokenRequest {
            renewers: renewers.iter().map(renewer).collect(),
            max_lifetime_ms,
            ..Default::default()
        };
        // Versions before 3 can send only the defaults.
        if name.is_some() {
            (request.owner_principal_type, request.owner_principal_name) = (kind, name);
        }
        let created = call(client, &request, |response| response.error_code)?;
        wait_for_token(client, &created.hmac, &|expiry| expiry.is_some());
        writeln!(out, "Created delegation token with tokenId : {}", created.token_id)?;
        let renewer = |it: Principal| DescribedDelegationTokenRenewer {
            principal_type: it.kind,
            principal_name: it.name,
            ..Default::default()
        };
        let token = DescribedDelegationToken {
            principal_type: created.principal_type,
            principal_name: created.principal_name,
            token_requester_principal_type: created.token_requester_principal_type,
            token_requester_principal_name: created.token_requester_principal_name,
            issue_timestamp: created.issue_timestamp_ms,
            expiry_timestamp: created.expiry_timestamp_ms,
            max_timestamp: created.max_timestamp_ms,
            token_id: created.token_id,
            hmac: created.hmac,
            renewers: renewers.into_iter().map(renewer).collect(),
            ..Default::default()
        };
        print(&[token], out)
    }

    fn renew(&self, client: &mut Client, out: &mut dyn Write) -> Result<(), Failure> {
        let renew_period_ms = self.renew_time_period.unwrap_or(-1);
        let hmac = self.announce("renew", renew_period_ms, out)?;
        let request = RenewDelegationTokenRequest { hmac, renew_period_ms, ..Default::default() };
        let expiry = call(client, &request, |response| response.error_code)?.expiry_timestamp_ms;
        wait_for_token(client, &request.hmac, &|found| found.is_none_or(|it| it == expiry));
        Ok(write!(out, "Completed renew operation. New expiry date : {}", date(expiry))?)
    }

    fn expire(&self, client: &mut Client, out: &mut dyn Write) -> Result<(), Failure> {
        let expiry_time_period_ms = self.expiry_time_period.unwrap_or(-1);
        let hmac = self.announce("expire", expiry_time_period_ms, out)?;
        let request =
            ExpireDelegationTokenRequest { hmac, expiry_time_period_ms, ..Default::default() };
        let expiry = call(client, &request, |response| response.error_code)?.expiry_timestamp_ms;
        wait_for_token(client, &request.hmac, &|found| found.is_none_or(|it| it == expiry));
        Ok(write!(out, "Completed expire operation. New expiry date : {}", date(expiry))?)
    }

    /// Prints what is about to happen, and returns the HMAC.
    fn announce(&self, verb: &str, period: i64, out: &mut dyn Write) -> Result<Bytes, Failure> {
        let hmac = self.hmac.as_deref().unwrap_or_default();
        writeln!(
            out,
            "Calling {verb} token operation with hmac :{hmac} , {verb}-time-period :{period}"
        )?;
        BASE64.decode(hmac).map(Bytes::from).map_err(|_| Failure::message("--hmac is not base64"))
    }

    fn describe(&self, client: &mut Client, out: &mut dyn Write) -> Result<(), Failure> {
        let owners = principals(&self.owner_principal)?;
        if owners.is_empty() {
            writeln!(out, "Calling describe token operation for current user.")?;
        } else {
            let names = list(owners.iter().map(Principal::to_string));
            writeln!(out, "Calling describe token operation for owners: {names}")?;
        }
        let owner = |it: Principal| DescribeDelegationTokenOwner {
            principal_type: it.kind,
            principal_name: it.name,
            ..Default::default()
        };
        let owners = (!owners.is_empty()).then(|| owners.into_iter().map(owner).collect());
        let request = DescribeDelegationTokenRequest { owners, ..Default::default() };
        let tokens = call(client, &request, |response| response.error_code)?.tokens;
        write!(out, "Total number of tokens : {}", tokens.len())?;
        print(&tokens, out)
    }
}

/// `is_visible` gets the token's expiry time on a broker, or `None` if that does not list it.
fn wait_for_token(client: &mut Client, hmac: &Bytes, is_visible: &dyn Fn(Option<i64>) -> bool) {
    let request = DescribeDelegationTokenRequest { owners: None, ..Default::default() };
    client.wait_until_visible(&request, &|response| {
        let token = response.tokens.iter().find(|token| token.hmac == *hmac);
        response.error_code != 0 || is_visible(token.map(|token| token.expiry_timestamp))
    });
}

fn call<Q: Request>(
    client: &mut Client,
    request: &Q,
    error_code: fn(&Q::Response) -> i16,
) -> Result<Q::Response, Failure> {
    Ok(client.retry(|client| {
        let response: Q::Response = client.call(request)?;
        check(error_code(&response), None)?;
        Ok(response)
    })?)
}

fn principals(texts: &[String]) -> Result<Vec<Principal>, Failure> {
    let principal = |text: &String| match text.java_trim().split_once(':') {
        Some((kind, name)) => Ok(Principal { kind: kind.into(), ..Principal::user(name) }),
        None => Err(Failure::Message(format!(
            "expected a string in format principalType:principalName but got {text}"
        ))),
    };
    texts.iter().map(principal).collect()
}

fn list(names: impl Iterator<Item = String>) -> String {
    format!("[{}]", names.collect::<Vec<_>>().join(", "))
}

fn date(millis: i64) -> String {
    DateFormat::new("yyyy-MM-dd'T'HH:mm").map_or_default(|format| format.text(millis))
}

fn print(tokens: &[DescribedDelegationToken], out: &mut dyn Write) -> Result<(), Failure> {
    const HEAD: [&str; 8] =
        ["TOKENID", "HMAC", "OWNER", "REQUESTER", "RENEWERS", "ISSUEDATE", "EXPIRYDATE", "MAXDATE"];
    const WIDTHS: [usize; 8] = [15, 30, 15, 15, 25, 15, 15, 15];
    let rows = tokens.iter().map(|it| {
        let renewers = it.renewers.iter();
        [
            it.token_id.to_string(),
            BASE64.encode(&it.hmac),
            format!("{}:{}", it.principal_type, it.principal_name),
            format!("{}:{}", it.token_requester_principal_type, it.token_requester_principal_name),
            list(renewers.map(|it| format!("{}:{}", it.principal_type, it.principal_name))),
            date(it.issue_timestamp),
            date(it.expiry_timestamp),
            date(it.max_timestamp),
        ]
    });
    for row in [HEAD.map(str::to_owned)].into_iter().chain(rows) {
        let cells = row.iter().zip(WIDTHS).map(|(text, width)| format!("{text:<width$}"));
        writeln!(out, "\n{}", cells.collect::<Vec<_>>().join(" "))?;
    }
    Ok(())
}
