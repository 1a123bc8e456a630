//! Patterns with the results that RE2/J 1.8 gives, and the limits.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

#[test]
fn patterns_match_whole_texts_as_in_re2() {
    for (pattern, yes, no) in [
        ("a|b", "a", "ab"),
        ("", "", "a"),
        (r"\Qa.b\E+", "a.bb", "axb"),
        (r"\Q(", "(", ""),
        (r"\pL+\p{Greek}\PN\p{^Lu}", "éaβ-x", "éaβ-X"),
        (r"(?i)a(?-i:b)c", "AbC", "ABC"),
        (r"(a(?i)b)c", "aBc", "aBC"),
        (r"(?i)[^k]", "a", "\u{212a}"),
        (r"\d\w\s", "1_ ", "١_ "),
        (r"[]a&&b[]+", "]&[", "c"),
        (r"[[:^alpha:]x-]+", "1x-", "y"),
        (r"a{,2}{01}", "a{,2}{01}", "a"),
        (r"(?P<x>a){2,3}?(?<y>b){2,}", "aabb", "abb"),
        (r"\101\x42\x{43}\0\<", "ABC\0<", "ABC"),
        (r".(?s).", "a\n", "\na"),
        (r"\Aa\b-\B-$", "a--", "a--\n"),
    ] {
        let compiled = Pattern::new(pattern).unwrap();
        assert!(compiled.is_match(yes) && !compiled.is_match(no), "{pattern}");
    }
}

#[test]
fn what_re2_refuses_is_refused() {
    use PatternError::*;
    for (patterns, error) in [
        (&["[b-a]", r"\p{Letter}", r"\p{greek}", r"\p", "[[:word :]]"][..], InvalidRange),
        (&[r"\1", r"\Z", r"\C", r"\u0041", r"\x4", r"\x{110000}", r"[\b]"], InvalidEscape),
        (&["(?P<>a)", "(?<=a)", "(?P<a"], InvalidName),
        (&["(?P<a>a)(?P<a>b)"], DuplicateName),
        (&["(?=a)", "(?x)a", "(?i-)", "(?"], InvalidFlags),
        (&["a**", "a++", "a{1}{2}", "{*"], NestedRepetition),
        (&["a{1001}", "a{2,1}", "a{99999999999}"], InvalidCount),
        (&["*", "a|+", "(?i)?"], NothingToRepeat),
        (&["[", "[]", "[a-"], MissingBracket),
        (&["(a"], MissingParenthesis),
        (&["a)", "a)(?:b"], UnexpectedParenthesis),
        (&["a\\"], TrailingBackslash),
    ] {
        for pattern in patterns {
            assert_eq!(validate(pattern), Err(error), "{pattern}");
        }
    }
}

#[test]
fn patterns_have_limits_and_compile_within_them() {
    let nested = |depth| format!("{}a{}", "(b|c".repeat(depth), ")".repeat(depth));
    for pattern in [&nested(MAX_DEPTH), "(.{100}){100}", r"\pL{100}", &"a".repeat(32_767)] {
        assert!(Pattern::new(pattern).is_ok());
    }
    for pattern in
        [nested(MAX_DEPTH + 1), "(".repeat(32_767), "a".to_owned() + &"(?i)*".repeat(200)]
    {
        assert_eq!(validate(&pattern), Err(PatternError::TooDeep));
    }
    for pattern in ["(a{1000}){1000}", r"\pL{1000}", &format!("[{}]", r"\pL".repeat(10_000))] {
        assert_eq!(validate(pattern), Err(PatternError::TooLarge));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

    #[test]
    fn a_pattern_that_is_valid_compiles(text in r"[-ab\\()\[\]{}|*+?^$.:,012xpLQEdiP<>é]{0,16}") {
        let compiled = Pattern::new(&text);
        prop_assert_eq!(validate(&text).err(), compiled.as_ref().err().copied());
        compiled.iter().for_each(|pattern| _ = pattern.is_match(&text));
    }
}
