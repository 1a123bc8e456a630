//! Commands whose type names their answer. `[P]`
//!
//! A machine takes one enum of commands and returns one enum of answers, so its runtime is compiled
//! once. Callers use neither: they submit a struct, and get the answer that belongs to it.

use super::Machine;

/// A command to the machine `M`.
pub trait TypedCommand<M: Machine>: Into<M::Command> {
    type Answer;

    /// `None` if the machine has answered as it does for another command, which is a bug.
    fn answer(answer: M::Answer) -> Option<Self::Answer>;
}

/// Defines a machine's `enum Command`. Each row has the struct of a command, and the variant of the
/// `Answer` in scope that it gets. The rows after `nested` are variants with commands of their own.
#[macro_export]
macro_rules! commands {
    (
        for $machine:ty;
        $($command:ident => $variant:ident($answer:ty),)*
        $(; nested $($kind:ident($nested:ty),)*)?
    ) => {
        /// Any command to the machine.
        #[derive(Clone, Debug)]
        pub enum Command {
            $($command($command),)*
            $($($kind($nested),)*)?
        }

        $(
            impl From<$command> for Command {
                fn from(command: $command) -> Self {
                    Self::$command(command)
                }
            }

            impl $crate::replicated::TypedCommand<$machine> for $command {
                type Answer = $answer;

                fn answer(answer: Answer) -> Option<$answer> {
                    if let Answer::$variant(answer) = answer { Some(answer) } else { None }
                }
            }
        )*

        #[cfg(test)]
        impl Command {
            /// Whether the answer is of the type that the command names.
            pub fn accepts(&self, answer: &Answer) -> bool {
                matches!((self, answer), $((Self::$command(_), Answer::$variant(_)))|*)
                    $($(|| matches!((self, answer), (Self::$kind(_), Answer::$kind(_) | Answer::Failed(_))))*)?
            }
        }
    };
}

pub use commands;
