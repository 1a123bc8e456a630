//! The language of `.proto` files. `[P]`

mod options;
mod parse;
mod print;
mod scanner;

pub use self::parse::parse;
pub use self::print::{escaped, print};
pub use self::scanner::is_word;
