//! Name lookups in a program that is linked statically with glibc, as the packaged binary is.
//!
//! glibc has `files` and `dns` built in. For other sources in `/etc/nsswitch.conf`, such as Fedora's
//! `myhostname` and Ubuntu's `mdns4_minimal`, it loads a module of the host. That brings a second C
//! library into the process, and can crash it. So the host's `getent` asks those modules, for the
//! names that the built-in sources lack.

use std::ffi::{CString, c_char, c_int};
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use super::without_comments;

const BUILT_IN: [&str; 2] = ["files", "dns"];

/// The sources that this process does not load, separated by blanks.
static MODULES: OnceLock<String> = OnceLock::new();

/// Keeps glibc from loading modules. Call it before the first thread starts.
#[expect(unsafe_code, reason = "no crate has this function of <nss.h>")]
pub fn avoid_modules() {
    unsafe extern "C" {
        fn __nss_configure_lookup(database: *const c_char, sources: *const c_char) -> c_int;
    }
    let nsswitch = std::fs::read("/etc/nsswitch.conf").unwrap_or_default();
    let (built_in, modules) = sources_of_hosts(&String::from_utf8_lossy(&nsswitch));
    let Ok(built_in) = CString::new(built_in) else { return };
    // SAFETY: both arguments end with NUL, and glibc keeps neither pointer.
    unsafe { __nss_configure_lookup(c"hosts".as_ptr(), built_in.as_ptr()) };
    MODULES.get_or_init(|| modules);
}

/// The addresses that the avoided modules have for a host, if any.
pub(super) fn ask_modules(host: &str, port: u16) -> Option<Vec<SocketAddr>> {
    let modules = MODULES.get().filter(|modules| !modules.is_empty())?;
    let mut getent = Command::new("/usr/bin/getent");
    getent.args(["-s", &format!("hosts:{modules}"), "--", "ahosts", host]);
    let output = getent.stdin(Stdio::null()).output().ok()?;
    let found = addresses_in(&String::from_utf8_lossy(&output.stdout), port);
    (!found.is_empty()).then_some(found)
}

/// The built-in sources and the modules, in their order, without actions like `[NOTFOUND=return]`.
fn sources_of_hosts(nsswitch: &str) -> (String, String) {
    let entries = without_comments(nsswitch).filter_map(|line| line.split_once(':'));
    let hosts = entries.filter(|(database, _)| database.trim() == "hosts").last();
    let outside_brackets = hosts.unwrap_or_default().1.split(['[', ']']).step_by(2);
    let sources = outside_brackets.flat_map(str::split_whitespace);
    let (built_in, modules): (Vec<_>, Vec<_>) = sources.partition(|it| BUILT_IN.contains(it));
    let built_in = if built_in.is_empty() { &BUILT_IN[..] } else { &built_in };
    (built_in.join(" "), modules.join(" "))
}

/// `getent` has a line for each address and type of socket.
fn addresses_in(output: &str, port: u16) -> Vec<SocketAddr> {
    let address = |line: &str| {
        let (address, _) = line.split_once(" STREAM")?;
        Some(SocketAddr::new(address.trim().parse().ok()?, port))
    };
    output.lines().filter_map(address).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fuzz::fuzz;

    const FEDORA: &str = "passwd: files systemd\n# hosts: db\n\
                          hosts:  files myhostname resolve [!UNAVAIL=return] dns # last\n";

    #[test]
    fn modules_are_told_from_built_in_sources() {
        for (nsswitch, built_in, modules) in [
            (FEDORA, "files dns", "myhostname resolve"),
            ("hosts:dns [ NOTFOUND = continue ] files", "dns files", ""),
            ("hosts: files", "files", ""),
            ("hosts: resolve", "files dns", "resolve"),
            ("", "files dns", ""),
        ] {
            assert_eq!(sources_of_hosts(nsswitch), (built_in.into(), modules.into()));
        }
    }

    #[test]
    fn no_file_makes_glibc_load_a_module() {
        fuzz(500, &[FEDORA.into()], |bytes| {
            let (built_in, _) = sources_of_hosts(&String::from_utf8_lossy(bytes));
            assert!(built_in.split(' ').all(|source| BUILT_IN.contains(&source)));
        });
    }

    #[test]
    fn each_address_of_getent_counts_once() {
        let output = "::1       STREAM box\n::1       DGRAM\n127.0.0.2 STREAM\n127.0.0.2 RAW\n";
        assert_eq!(format!("{:?}", addresses_in(output, 7)), "[[::1]:7, 127.0.0.2:7]");
    }
}
