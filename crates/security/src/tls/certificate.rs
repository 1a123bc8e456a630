//! The fields of an X.509 certificate of any version. `[P]`
//!
//! Signatures and names are compared as the bytes that were sent, so the fields are slices of them.

use std::time::Duration;

use rustls::CertificateError;
use rustls::pki_types::UnixTime;
use x509_cert::der::asn1::{AnyRef, BitStringRef, ObjectIdentifier};
use x509_cert::der::{self, Decode as _, Encode as _, ErrorKind, Length, Reader as _, SliceReader};
use x509_cert::ext::Extensions;
use x509_cert::ext::pkix::certpolicy::PolicyQualifierInfo;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{BasicConstraints, InhibitAnyPolicy, PolicyConstraints};
use x509_cert::time::Validity;

use ottla_types::{Sort as _, SortedSet};

const KEY_USAGE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.15");
pub const ALTERNATIVE_NAMES: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.17");
const BASIC_CONSTRAINTS: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.19");
const NAME_CONSTRAINTS: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.30");
const EXTENDED_KEY_USAGE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.37");
const NETSCAPE_TYPE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.113730.1.1");
const SERVER_AUTH: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.1");
const CLIENT_AUTH: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.2");
const ANY_PURPOSE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.37.0");
const RSA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.1");

const POLICIES: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.32");
const ANY_POLICY: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.32.0");
const POLICY_MAPPINGS: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.33");
const POLICY_CONSTRAINTS: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.36");
const INHIBIT_ANY_POLICY: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.54");
pub const POLICY_EXTENSIONS: [ObjectIdentifier; 4] =
    [POLICIES, POLICY_MAPPINGS, POLICY_CONSTRAINTS, INHIBIT_ANY_POLICY];

/// Positions in the key usage extension.
const DIGITAL_SIGNATURE: usize = 0;
const KEY_CERT_SIGN: usize = 5;

pub const OID: u8 = 0x06;
pub const SEQUENCE: u8 = 0x30;

/// Tags of the optional fields of a certificate.
const VERSION_TAG: u8 = 0xa0;
pub const EXTENSIONS_TAG: u8 = 0xa3;

/// The content of the version field; earlier versions have no extensions.
const VERSION_3: [u8; 3] = [2, 1, 2];

/// An RSA key of 2048 bits takes more bytes than this.
const MIN_RSA_KEY_BYTES: usize = 256;

/// The side of a connection that presents a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Client,
    Server,
}

impl Role {
    /// The extended key usages that allow it.
    pub fn purposes(self) -> [ObjectIdentifier; 2] {
        [if self == Self::Client { CLIENT_AUTH } else { SERVER_AUTH }, ANY_PURPOSE]
    }
}

/// One DER value.
#[derive(Clone, Copy, Debug)]
pub struct Element<'a> {
    /// The first byte.
    pub tag: u8,
    /// Tag, length and content.
    pub encoded: &'a [u8],
    pub content: &'a [u8],
}

/// The values that follow each other in `bytes`.
pub fn elements(bytes: &[u8]) -> der::Result<Vec<Element<'_>>> {
    let mut reader = SliceReader::new(bytes)?;
    let mut found = Vec::new();
    while let Some(tag) = reader.peek_byte() {
        let encoded = reader.tlv_bytes()?;
        found.push(Element { tag, encoded, content: AnyRef::from_der(encoded)?.value() });
    }
    Ok(found)
}

/// The values in `bytes`, which must be exactly `N`.
pub fn fields<const N: usize>(bytes: &[u8]) -> der::Result<[Element<'_>; N]> {
    elements(bytes)?.try_into().map_err(|_| ErrorKind::Failed.into())
}

/// The values in the sequence that is encoded in `bytes`.
fn sequence(bytes: &[u8]) -> der::Result<Vec<Element<'_>>> {
    match fields(bytes)? {
        [list] if list.tag == SEQUENCE => elements(list.content),
        _ => Err(ErrorKind::Failed.into()),
    }
}

/// The content of a policy's OID. The library's type, and so its `CertificatePolicies`, has no room for
/// the UUIDs and long OIDs that companies use.
fn policy_id(id: Element<'_>) -> Option<&[u8]> {
    let mut numbers = id.content.split_inclusive(|byte| *byte < 0x80);
    let is_complete = id.content.last().is_some_and(|byte| *byte < 0x80);
    (id.tag == OID && is_complete && numbers.all(|it| it[0] != 0x80)).then_some(id.content)
}

/// The library checks all kinds but those with an OID, for which its type can be too small.
fn is_general_name(name: Element<'_>) -> bool {
    const OTHER_NAME: u8 = 0xa0;
    const EXPLICIT_VALUE: u8 = 0xa0;
    const REGISTERED_ID: u8 = 0x88;
    match name.tag {
        OTHER_NAME => fields(name.content).is_ok_and(|[id, value]| {
            policy_id(id).is_some()
                && value.tag == EXPLICIT_VALUE
                && fields::<1>(value.content).is_ok()
        }),
        REGISTERED_ID => policy_id(Element { tag: OID, ..name }).is_some(),
        _ => GeneralName::from_der(name.encoded).is_ok(),
    }
}

/// Permitted subtrees, then excluded ones; each is a name with an optional minimum and maximum.
fn are_name_constraints(value: &[u8]) -> bool {
    let tags = |list: &[Element<'_>]| Vec::from_iter(list.iter().map(|it| it.tag));
    let is_subtree = |subtree: Element<'_>| match sequence(subtree.encoded).as_deref() {
        Ok([name, bounds @ ..]) => {
            is_general_name(*name) && matches!(tags(bounds)[..], [] | [0x80 | 0x81] | [0x80, 0x81])
        }
        _ => false,
    };
    let Ok(lists) = sequence(value) else { return false };
    matches!(tags(&lists)[..], [] | [0xa0 | 0xa1] | [0xa0, 0xa1])
        && lists
            .iter()
            .all(|it| elements(it.content).is_ok_and(|all| all.into_iter().all(is_subtree)))
}

/// The DER value with this tag and content.
pub fn encode(tag: u8, content: &[u8]) -> der::Result<Vec<u8>> {
    Ok([&[tag], &*Length::try_from(content.len())?.to_der()?, content].concat())
}

/// Whether all certificates of a path have a policy in common. Where RFC 5280 would count
/// certificates or map policies, the answer is no.
pub fn share_a_policy(path: &[&Certificate<'_>]) -> bool {
    let has = |id| path.iter().any(|certificate| certificate.extension(id).is_some());
    let (any, allows_any) = (ANY_POLICY, !has(INHIBIT_ANY_POLICY));
    let lists = path.iter().map(|certificate| certificate.policies().unwrap_or_default());
    let limiting = lists.filter(|list| !(allows_any && list.contains(any.as_bytes())));
    let common = limiting.reduce(|common, list| common.intersection(&list).copied().collect());
    !has(POLICY_MAPPINGS) && common.is_none_or(|all| all.iter().any(|it| *it != any.as_bytes()))
}

#[derive(Debug)]
pub struct Certificate<'a> {
    /// What the issuer has signed.
    pub signed: &'a [u8],
    /// The content of the algorithm's identifier.
    pub signature_algorithm: &'a [u8],
    pub signature: &'a [u8],
    pub issuer: Element<'a>,
    pub subject: Element<'a>,
    /// The encoded SubjectPublicKeyInfo.
    pub public_key: &'a [u8],
    pub is_v1: bool,
    not_before: Duration,
    not_after: Duration,
    pub extensions: Extensions,
}

impl<'a> Certificate<'a> {
    pub fn parse(bytes: &'a [u8]) -> der::Result<Self> {
        let malformed = || der::Error::from(ErrorKind::Failed);
        let [whole] = fields(bytes)?;
        let [signed, algorithm, signature] = fields(whole.content)?;
        let all = elements(signed.content)?;
        let is_v1 = all.first().is_some_and(|first| first.tag != VERSION_TAG);
        let rest = all.get(usize::from(!is_v1)..).unwrap_or_default();
        let [_serial, signed_algorithm, issuer, validity, subject, key, optional @ ..] = rest
        else {
            return Err(malformed());
        };
        let extensions = match optional.iter().find(|field| field.tag == EXTENSIONS_TAG) {
            Some(field) => Extensions::from_der(field.content)?,
            None => Extensions::new(),
        };
        let mut ids: Vec<_> = extensions.iter().map(|extension| extension.extn_id).collect();
        ids.order();
        ids.dedup();
        if ids.len() < extensions.len()
            || (is_v1 && !optional.is_empty())
            || (!extensions.is_empty() && all.first().is_some_and(|it| it.content != VERSION_3))
            || optional.iter().filter(|field| field.tag == EXTENSIONS_TAG).count() > 1
            || signed_algorithm.encoded != algorithm.encoded
            || [whole, signed, algorithm].iter().any(|it| it.tag != SEQUENCE)
        {
            return Err(malformed());
        }
        let validity: Validity = Validity::from_der(validity.encoded)?;
        Ok(Self {
            signed: signed.encoded,
            signature_algorithm: algorithm.content,
            signature: BitStringRef::from_der(signature.encoded)?
                .as_bytes()
                .ok_or_else(malformed)?,
            issuer: *issuer,
            subject: *subject,
            public_key: key.encoded,
            is_v1,
            not_before: validity.not_before.to_unix_duration(),
            not_after: validity.not_after.to_unix_duration(),
            extensions,
        })
    }

    pub fn check_dates(&self, time: UnixTime) -> Result<(), CertificateError> {
        let not_before = UnixTime::since_unix_epoch(self.not_before);
        let not_after = UnixTime::since_unix_epoch(self.not_after);
        if time < not_before {
            return Err(CertificateError::NotValidYetContext { time, not_before });
        }
        if time > not_after {
            return Err(CertificateError::ExpiredContext { time, not_after });
        }
        Ok(())
    }

    pub fn is_self_issued(&self) -> bool {
        self.issuer.encoded == self.subject.encoded
    }

    /// It says `CA:TRUE`.
    pub fn is_ca(&self) -> bool {
        let constraints = self.extension(BASIC_CONSTRAINTS).map(BasicConstraints::from_der);
        matches!(constraints, Some(Ok(constraints)) if constraints.ca)
    }

    /// Whether its key may sign certificates. Version 1 cannot say so; only its roots may.
    pub fn may_issue(&self) -> bool {
        if self.is_v1 {
            return self.is_self_issued();
        }
        self.is_ca() && self.has_bit_or_no_extension(KEY_USAGE, KEY_CERT_SIGN)
    }

    /// The number of CAs that may follow it.
    pub fn path_length(&self) -> Option<u8> {
        BasicConstraints::from_der(self.extension(BASIC_CONSTRAINTS)?).ok()?.path_len_constraint
    }

    /// Whether the stated usages, if any, let it sign handshakes in this role.
    pub fn may_act_as(&self, role: Role) -> bool {
        let netscape_bit = usize::from(role == Role::Server);
        self.has_purpose(role)
            && self.has_bit_or_no_extension(KEY_USAGE, DIGITAL_SIGNATURE)
            && self.has_bit_or_no_extension(NETSCAPE_TYPE, netscape_bit)
    }

    /// Whether its extended key usage, if any, includes this role.
    pub fn has_purpose(&self, role: Role) -> bool {
        self.extension(EXTENDED_KEY_USAGE).is_none_or(|value| {
            let all = Vec::<ObjectIdentifier>::from_der(value).unwrap_or_default();
            role.purposes().iter().any(|purpose| all.contains(purpose))
        })
    }

    /// Whether it demands a policy of a path in which `below` certificates follow it.
    pub fn requires_policy(&self, below: usize) -> bool {
        self.extension(POLICY_CONSTRAINTS).is_some_and(|value| {
            let after = PolicyConstraints::from_der(value).map(|it| it.require_explicit_policy);
            after.unwrap_or(Some(0)).is_some_and(|after| after as usize <= below)
        })
    }

    /// An extension that maps anyPolicy, which RFC 5280 forbids, or a critical one that is malformed.
    /// webpki reads none about policies, and names only as far as it needs them. As in Java, a
    /// malformed extension that is not critical is no error.
    pub fn invalid_extension(&self) -> Option<ObjectIdentifier> {
        if self.mapped_policies().is_some_and(|all| all.contains(&ANY_POLICY.as_bytes())) {
            return Some(POLICY_MAPPINGS);
        }
        let is_valid = |id, value: &[u8]| match id {
            POLICIES => self.policies().is_some(),
            POLICY_MAPPINGS => self.mapped_policies().is_some(),
            POLICY_CONSTRAINTS => PolicyConstraints::from_der(value).is_ok(),
            INHIBIT_ANY_POLICY => InhibitAnyPolicy::from_der(value).is_ok(),
            ALTERNATIVE_NAMES => sequence(value)
                .is_ok_and(|names| !names.is_empty() && names.into_iter().all(is_general_name)),
            NAME_CONSTRAINTS => are_name_constraints(value),
            _ => true,
        };
        let mut critical = self.extensions.iter().filter(|it| it.critical);
        critical.find(|it| !is_valid(it.extn_id, it.extn_value.as_bytes())).map(|it| it.extn_id)
    }

    /// `None` if the extension is missing or malformed.
    fn policies(&self) -> Option<SortedSet<&[u8]>> {
        let are_qualifiers = |list: Element<'_>| {
            Vec::<PolicyQualifierInfo>::from_der(list.encoded).is_ok_and(|it| !it.is_empty())
        };
        let policies = sequence(self.extension(POLICIES)?).ok()?.into_iter();
        let ids = policies.map(|policy| match sequence(policy.encoded).ok()?[..] {
            [id] => policy_id(id),
            [id, qualifiers] if are_qualifiers(qualifiers) => policy_id(id),
            _ => None,
        });
        ids.collect()
    }

    /// Both sides of all mappings; `None` if the extension is missing or malformed.
    fn mapped_policies(&self) -> Option<Vec<&[u8]>> {
        let mut ids = Vec::new();
        for pair in sequence(self.extension(POLICY_MAPPINGS)?).ok()? {
            let [from, to] = sequence(pair.encoded).ok()?[..] else { return None };
            ids.extend([policy_id(from)?, policy_id(to)?]);
        }
        Some(ids)
    }

    /// The tags of the names in its name constraints. Only for messages.
    pub fn constrained_kinds(&self) -> Vec<u8> {
        let top = elements(self.extension(NAME_CONSTRAINTS).unwrap_or_default());
        let lists = top.into_iter().flatten().flat_map(|it| elements(it.content)).flatten();
        let subtrees = lists.flat_map(|it| elements(it.content)).flatten();
        subtrees.filter_map(|it| it.content.first().copied()).collect()
    }

    pub fn unknown_critical_extension(&self) -> Option<ObjectIdentifier> {
        let known = [
            KEY_USAGE,
            ALTERNATIVE_NAMES,
            BASIC_CONSTRAINTS,
            NAME_CONSTRAINTS,
            EXTENDED_KEY_USAGE,
            NETSCAPE_TYPE,
        ];
        let mut critical = self.extensions.iter().filter(|it| it.critical).map(|it| it.extn_id);
        critical.find(|id| !known.contains(id) && !POLICY_EXTENSIONS.contains(id))
    }

    /// Its key is RSA with too few bits. Only for messages: no signature of such a key is accepted.
    pub fn has_short_rsa_key(&self) -> bool {
        let is_short = || -> der::Result<bool> {
            let [info] = fields(self.public_key)?;
            let [algorithm, key] = fields(info.content)?;
            let [id, _parameters] = fields(algorithm.content)?;
            Ok(id.content == RSA.as_bytes() && key.content.len() < MIN_RSA_KEY_BYTES)
        };
        is_short().unwrap_or(false)
    }

    /// The subject's alternative names; the tag tells the kind of each.
    pub fn alternative_names(&self) -> der::Result<Vec<Element<'_>>> {
        self.extension(ALTERNATIVE_NAMES).map_or(Ok(Vec::new()), sequence)
    }

    fn extension(&self, id: ObjectIdentifier) -> Option<&[u8]> {
        let found = self.extensions.iter().find(|extension| extension.extn_id == id);
        found.map(|extension| extension.extn_value.as_bytes())
    }

    fn has_bit_or_no_extension(&self, id: ObjectIdentifier, position: usize) -> bool {
        self.extension(id).is_none_or(|value| {
            BitStringRef::from_der(value).is_ok_and(|it| it.bits().nth(position) == Some(true))
        })
    }
}
