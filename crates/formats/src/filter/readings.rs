//! What a filter for fields or headers matches, if its values may lack quotes. `[P]`
//!
//! The grammar of `condition.rs` decides. Besides, `=` matches a record that has the very text which
//! the grammar has split, as in `title=War and Peace`: no record has that by chance. A text outside of
//! the grammar is one condition. The user is shown each [`Doubt`].

use super::condition::{Condition, Doubt, Expression, Parser};

pub struct Readings {
    pub main: Expression,
    /// With longer values after `=`.
    others: Vec<Expression>,
    pub doubts: Vec<Doubt>,
}

impl Readings {
    pub fn new(text: &str) -> Result<Self, &'static str> {
        let mut parser = Parser::default();
        let mut lenient = Parser { takes_long_values: true, ..Parser::default() };
        let mut long = lenient.parse(text).ok();
        let (main, doubts) = match parser.parse(text) {
            Ok(main) => (main, parser.doubts),
            Err(reason) => (long.take().ok_or(reason)?, lenient.doubts),
        };
        let literal = Expression::literal(text).filter(Expression::is_equality);
        let others = long.into_iter().chain(literal).filter(|it| *it != main).collect();
        Ok(Self { main, others, doubts })
    }

    /// Also takes a text outside of the grammar, if it can be one condition.
    pub fn or_literal(text: &str) -> Result<Self, &'static str> {
        Self::new(text).or_else(|reason| {
            let main = Expression::literal(text).ok_or(reason)?;
            let text = format!("The filter was taken as one condition. {reason}.");
            let doubts = vec![Doubt { text, matches_too_many: !main.is_equality() }];
            Ok(Self { main, others: Vec::new(), doubts })
        })
    }

    /// The first reading that holds.
    pub fn matching(&self, is_met: &dyn Fn(&Condition) -> bool) -> Option<&Expression> {
        std::iter::once(&self.main).chain(&self.others).find(|it| it.holds(is_met))
    }
}

#[cfg(test)]
mod tests {
    use ottla_system::sys::random::Random;
    use ottla_system::testing::fuzz::{each_seed, fuzz};

    use super::*;

    fn matches(text: &str, record: &[(&str, &str)]) -> bool {
        let is_met = |condition: &Condition| {
            record.iter().any(|it| it.0 == condition.path && condition.accepts_text(it.1))
        };
        Readings::or_literal(text).unwrap().matching(&is_met).is_some()
    }

    #[test]
    fn the_order_of_conditions_does_not_matter() {
        let names = ["city", "coupon", "first name", "order"];
        let values = ["Oslo", "New York", "5", "", "OR", "/a?b=1&c=2", "O'Neil", "R&D", "[1]"];
        each_seed(400, |seed| {
            let random = Random::from_seed(seed);
            let below = |end: usize| random.below(end as u64) as usize;
            let pick = |all: &[&'static str]| all[below(all.len())];
            let record = [(); 3].map(|()| (pick(&names), pick(&values)));
            let condition = |_| {
                let quote = pick(&["", "", "\""]);
                match pick(&["", "", "=", " = ", "!=", " != ", "<", ">="]) {
                    "" => pick(&names).to_owned(),
                    operator => [pick(&names), operator, quote, pick(&values), quote].concat(),
                }
            };
            let all = |_| Vec::from_iter((0..=below(3)).map(condition));
            let mut any = Vec::from_iter((0..=below(3)).map(all));
            let expected = any.iter().any(|all| all.iter().all(|it| matches(it, &record)));
            for _ in 0..4 {
                any.sort_by_cached_key(|_| below(100));
                any.iter_mut().for_each(|all| all.sort_by_cached_key(|_| below(100)));
                let parts = any.iter().map(|all| all.join(pick(&[" and ", " AND ", " && "])));
                let text = Vec::from_iter(parts).join(pick(&[" or ", " || "]));
                assert_eq!(matches(&text, &record), expected, "{text} on {record:?}");
            }
        });
    }

    #[test]
    fn a_value_is_found_without_its_quotes() {
        for value in
            ["War and Peace", "this or that and more", "Stop and go!", "CN=a,O=b", "'t Zand"]
        {
            for text in
                [format!("a={value}"), format!("b>1 and a={value}"), format!("a={value} and b>1")]
            {
                assert!(matches(&text, &[("a", value), ("b", "2")]), "{text}");
                assert!(!matches(&text, &[("a", "other"), ("b", "2")]), "{text}");
            }
        }
    }

    #[test]
    fn doubts_are_named_and_say_whether_too_much_can_match() {
        for (texts, expected) in [
            ("a!=New York;a!='x' or b;b or a!=x;a!=x || b;a>1 or b", None),
            ("a!=x and b;a=x and b;a=1, b=2;a=1 b>2;a=~x;a~=x;a=>1;a=<1;a='x' y", Some(false)),
            ("a!=x & b;a!=x,y;a!=x | b", Some(false)),
            ("a=x or b;a!=x and;a!=x &&;a!=x and !b;c and a!=1,b=2;a!='x;a!=1 and (b)", Some(true)),
        ] {
            for text in texts.split(';') {
                let doubts = Readings::or_literal(text).unwrap().doubts;
                assert_eq!(doubts.iter().map(|it| it.matches_too_many).max(), expected, "{text}");
            }
            fuzz(700, &[texts.into()], |bytes| {
                let texts = String::from_utf8_lossy(bytes);
                for readings in texts.split(';').flat_map(Readings::or_literal) {
                    assert!(readings.main.conditions().all(|it| !it.path.is_empty()));
                }
            });
        }
        for text in ["", "=1", "a!b", "(a=1 or b=2)", &["a"; 17].join(" or ")] {
            assert!(Readings::new(text).is_err(), "{text}");
        }
    }
}
