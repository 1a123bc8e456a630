//! The public API of commit 9a830fd, derived from its rustdoc JSON; what the releases up to
//! 22a106d have added; and the deprecated names of earlier versions.
//!
//! This test stops compiling when an item goes or changes, as a user's program would. Restore the
//! item instead of changing its line here. Patterns are exhaustive where a user's can be, so a new
//! variant or field is a change, too. Functions that begin with `_` are compiled, but not called.
#![allow(clippy::type_complexity, reason = "signatures are written out")]

use std::panic::{RefUnwindSafe, UnwindSafe};

use ottla::config::{self, Config, RuntimeConfig, Sources};

macro_rules! implements {
    ($type:ty: $($bounds:tt)+) => {{
        fn check<T: $($bounds)+>() {}
        check::<$type>();
    }};
}

mod faults;
mod items;
mod keys;
mod test_broker;

trait AutoTraits: RefUnwindSafe + Send + Sync + Unpin + UnwindSafe {}

impl<T: RefUnwindSafe + Send + Sync + Unpin + UnwindSafe> AutoTraits for T {}

fn has_type<T>(_: T) {}

#[test]
#[expect(deprecated, reason = "they are tested")]
fn deprecated_names_work() {
    let without_file = Config::from_overrides(&[("node.id", "7")]).unwrap();
    let config::Node { id, .. } = without_file.node();
    assert_eq!(*id, 7);
    assert!(without_file.is_without_file());

    let file = Some(concat!(env!("CARGO_MANIFEST_DIR"), "/config/server.properties").into());
    let env = vec![("CLUSTER_ID".to_owned(), "4L6g3nShT-eMCtK--X86sw".to_owned())];
    let with_file = Config::load(Sources { file, env, ..Sources::default() }).unwrap();
    assert!(with_file.formats_itself() && !with_file.is_without_file());

    has_type::<config::Rules>(config::Rules::new(RuntimeConfig::new(with_file)));
    implements!(config::Rules: Clone + std::fmt::Debug + AutoTraits);
}
