//! The client's side of SASL DIGEST-MD5 (RFC 2831), with which brokers log in at ZooKeeper. `[P]`

use md5::{Digest as _, Md5};
use ottla_security::sasl::jaas;

/// The name by which every ZooKeeper knows itself.
pub const URI: &str = "zookeeper/zk-sasl-md5";

#[derive(Clone)]
pub struct Login {
    pub user: String,
    pub password: String,
}

impl Login {
    /// The user in a section of a JAAS file.
    pub fn from_jaas(
        file: &[u8],
        section: &str,
        java: &dyn Fn(&str) -> Option<String>,
    ) -> Option<Self> {
        let entries = jaas::parse_file(file, java).ok()?.remove(section)?;
        entries.into_iter().find_map(|mut entry| {
            let user = entry.options.remove("username")?;
            Some(Self { user, password: entry.options.remove("password")? })
        })
    }

    /// `None` if the challenge is not one of this mechanism.
    pub fn respond(&self, challenge: &str, uri: &str, cnonce: &str) -> Option<String> {
        let field = |name: &str| {
            let mut fields = challenge.split(',').filter_map(|it| it.trim().split_once('='));
            fields.find(|(key, _)| *key == name).map(|(_, value)| value.trim_matches('"'))
        };
        let realm = field("realm")?;
        let nonce = field("nonce")?;
        let secret = [latin1(&self.user), latin1(realm), latin1(&self.password)].join(&b':');
        let a1 = [&Md5::digest(secret)[..], nonce.as_bytes(), cnonce.as_bytes()].join(&b':');
        let a1 = hex_md5(&a1);
        let a2 = hex_md5(format!("AUTHENTICATE:{uri}").as_bytes());
        let proof = hex_md5(format!("{a1}:{nonce}:00000001:{cnonce}:auth:{a2}").as_bytes());
        let user = self.user.replace('\\', "\\\\").replace('"', "\\\"");
        Some(format!(
            "charset=utf-8,username=\"{user}\",realm=\"{realm}\",nonce=\"{nonce}\",nc=00000001,\
             cnonce=\"{cnonce}\",digest-uri=\"{uri}\",response={proof},qop=auth"
        ))
    }
}

fn hex_md5(bytes: &[u8]) -> String {
    format!("{:032x}", u128::from_be_bytes(Md5::digest(bytes).into()))
}

/// The RFC hashes Latin-1 where that has all characters, and otherwise UTF-8.
fn latin1(text: &str) -> Vec<u8> {
    text.chars().map(u8::try_from).collect::<Result<_, _>>().unwrap_or_else(|_| text.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_proof_is_that_of_the_example_in_rfc_2831() {
        let file =
            r#"Client { a.DigestLoginModule required username="chris" password="secret"; };"#;
        let login = Login::from_jaas(file.as_bytes(), "Client", &|_| None).unwrap();
        let challenge = r#"realm="elwood.innosoft.com",nonce="OA6MG9tEQGm2hh",qop="auth""#;
        let response = login.respond(challenge, "imap/elwood.innosoft.com", "OA6MHXh6VqTrRk");
        assert!(response.unwrap().contains("response=d388dad90d4bbd760a152321f2143af7"));
    }
}
