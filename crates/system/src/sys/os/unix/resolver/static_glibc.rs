//! Name lookups in a program that is linked statically with glibc, as the packaged binary is.
//!
//! glibc has `files` and `dns` built in. For other sources in `/etc/nsswitch.conf`, such as Fedora's
//! `myhostname` and Ubuntu's `mdns4_minimal`, it loads a module of the host. That brings a second C
//! library into the process, and can crash it. So the host's `getent` asks the first module and all
//! sources after it.

use std::ffi::{CString, c_char, c_int};
use std::io::read_to_string;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use super::without_comments;

const BUILT_IN: [&str; 2] = ["files", "dns"];
const GETENT: &str = "/usr/bin/getent";

/// The part of the line for hosts that is left to `getent`.
static MODULES: OnceLock<String> = OnceLock::new();

/// Keeps glibc from loading modules. Call it before the first thread starts.
#[expect(unsafe_code, reason = "no crate has this function of <nss.h>")]
pub fn avoid_modules() {
    unsafe extern "C" {
        fn __nss_configure_lookup(database: *const c_char, sources: *const c_char) -> c_int;
    }
    let nsswitch = std::fs::read("/etc/nsswitch.conf").unwrap_or_default();
    let (mut built_in, mut modules) = sources_of_hosts(&String::from_utf8_lossy(&nsswitch));
    if !modules.is_empty() && !Path::new(GETENT).exists() {
        built_in = BUILT_IN.join(" ");
        modules.clear();
    }
    let Ok(built_in) = CString::new(built_in) else { return };
    // SAFETY: both arguments end with NUL, and glibc keeps neither pointer.
    unsafe { __nss_configure_lookup(c"hosts".as_ptr(), built_in.as_ptr()) };
    MODULES.get_or_init(|| modules);
}

/// The addresses that the avoided modules have for a host, if any.
pub(super) fn ask_modules(host: &str, port: u16) -> Option<Vec<SocketAddr>> {
    let modules = MODULES.get().filter(|modules| !modules.is_empty())?;
    let mut getent = Command::new(GETENT);
    getent.args(["-s", &format!("hosts:{modules}"), "--", "ahosts", host]);
    getent.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut process = getent.spawn().ok()?;
    let output = process.stdout.take().map(read_to_string);
    // This fails if the broker is a container's first process, and has reaped it as an orphan.
    let _ = process.wait();
    let found = addresses_in(&output?.ok()?, port);
    (!found.is_empty()).then_some(found)
}

/// Splits the line for hosts at its first module. Actions like `[NOTFOUND=return]` before it are lost.
fn sources_of_hosts(nsswitch: &str) -> (String, String) {
    let entries = without_comments(nsswitch).filter_map(|line| line.split_once(':'));
    let hosts = entries.filter(|(database, _)| database.trim() == "hosts").last();
    let mut rest = hosts.map_or("files dns", |(_, sources)| sources.trim());
    let mut built_in = Vec::new();
    loop {
        let (word, after) = rest.split_at(rest.find([' ', '\t', '[']).unwrap_or(rest.len()));
        if BUILT_IN.contains(&word) {
            built_in.push(word);
            rest = after.trim_start();
        } else if let Some((_, after)) = rest.strip_prefix('[').and_then(|it| it.split_once(']')) {
            rest = after.trim_start();
        } else {
            break;
        }
    }
    if built_in.is_empty() {
        // glibc needs one, and `localhost` should not cost a process.
        built_in.push("files");
    }
    (built_in.join(" "), rest.to_owned())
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
            (FEDORA, "files", "myhostname resolve [!UNAVAIL=return] dns"),
            ("hosts: files dns myhostname", "files dns", "myhostname"),
            ("hosts:dns [ NOTFOUND = continue ] files", "dns files", ""),
            ("hosts: files", "files", ""),
            ("hosts: resolve", "files", "resolve"),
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
