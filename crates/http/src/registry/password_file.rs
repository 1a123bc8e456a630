//! The users of a registry that runs alone, in Jetty's format: `user: password,role,…`. `[P]`

use md5::{Digest as _, Md5};
use ottla_security::sasl::secrets_equal;
use ottla_system::properties;
use ottla_types::SortedMap;

enum Password {
    Plain(Vec<u8>),
    /// In lower-case hexadecimal digits.
    Md5(String),
}

/// The users that have one of the required roles.
pub struct PasswordFile(SortedMap<String, Password>);

impl PasswordFile {
    /// Among `roles`, `*` stands for any role, and `**` also admits users without one.
    pub fn parse(bytes: &[u8], roles: &[String]) -> Result<Self, String> {
        let mut users = SortedMap::new();
        for line in properties::parse(&properties::decode(bytes)) {
            let mut parts = line.value.split(',').map(str::trim);
            let text = parts.next().unwrap_or_default();
            let password = match text.split_once(':') {
                Some(("MD5", digits)) if digits.len() == 32 => {
                    Some(Password::Md5(digits.to_lowercase()))
                }
                Some(("OBF", digits)) => deobfuscate(digits).map(Password::Plain),
                Some(("MD5" | "MD" | "CRYPT", _)) => None,
                _ => Some(Password::Plain(text.into())),
            };
            let unknown =
                || format!("line {}: the password is not plain text, MD5: or OBF:", line.line);
            let password = password.ok_or_else(unknown)?;
            let is_required = |role: &str| roles.iter().any(|it| it == role);
            let has_role = parts.any(|it| !it.is_empty() && (is_required(it) || is_required("*")));
            users.remove(&line.key);
            if !text.is_empty() && (has_role || is_required("**")) {
                users.insert(line.key, password);
            }
        }
        match users.is_empty() {
            true => Err("no user has a password and one of authentication.roles".to_owned()),
            false => Ok(Self(users)),
        }
    }

    pub fn admits(&self, user: &str, password: &str) -> bool {
        let digits = format!("{:032x}", u128::from_be_bytes(Md5::digest(password).into()));
        self.0.get(user).is_some_and(|known| match known {
            Password::Plain(known) => secrets_equal(known, password.as_bytes()),
            Password::Md5(known) => secrets_equal(known.as_bytes(), digits.as_bytes()),
        })
    }
}

/// Each byte is four digits in base 36: two numbers whose mean is 127 above it, or after `U` itself.
fn deobfuscate(mut rest: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    while !rest.is_empty() {
        let after_mark = rest.strip_prefix('U');
        let (digits, after) = after_mark.unwrap_or(rest).split_at_checked(4)?;
        let number = u32::from_str_radix(digits, 36).ok()?;
        let byte = match after_mark {
            Some(_) => number / 256,
            None => (number / 256 + number % 256).checked_sub(254)? / 2,
        };
        bytes.push(u8::try_from(byte).ok()?);
        rest = after;
    }
    Some(bytes).filter(|bytes| !bytes.is_empty())
}

#[cfg(test)]
mod tests {
    use ottla_system::testing::fuzz::fuzz;

    use super::*;

    const FILE: &str = "# users\r\nann: password , admin\r\nbob=MD5:5F4DCC3B5AA765D61D8327DEB882CF99,a,admin\n\
        cy: OBF:1v2j1uum1xtv1zej1zer1xtn1uvk1v1v,admin\ndee: password,guest\ned: password\nflo: ,admin\n";

    #[test]
    fn a_user_needs_the_password_and_a_role() {
        let admitted = |role: &str, password| {
            let file = PasswordFile::parse(FILE.as_bytes(), &[role.to_owned()]).unwrap();
            let users = ["ann", "bob", "cy", "dee", "ed", "flo", "nobody"].into_iter();
            Vec::from_iter(users.filter(|user| file.admits(user, password))).join(" ")
        };
        assert_eq!(admitted("admin", "password"), "ann bob cy");
        assert_eq!(admitted("*", "password"), "ann bob cy dee");
        assert_eq!(admitted("**", "password"), "ann bob cy dee ed");
        assert_eq!(admitted("**", "MD5:5F4DCC3B5AA765D61D8327DEB882CF99"), "");
        assert!(PasswordFile::parse(b"ann: CRYPT:abc,admin", &["admin".to_owned()]).is_err());
        fuzz(500, &[FILE.into()], |bytes| {
            if let Ok(file) = PasswordFile::parse(bytes, &["**".to_owned()]) {
                assert!(!file.0.keys().any(|user| file.admits(user, "")));
            }
        });
    }
}
