//! The names of scenarios. Not beside them: a unit test that lists them has all of them compiled a second time.

use std::collections::BTreeSet;

use benteng_sim::scenario::all;

#[test]
fn scenarios_are_named_for_their_rules_each_once() {
    let names: BTreeSet<&str> = all().iter().map(|scenario| scenario.name).collect();
    assert_eq!(names.len(), all().len());
    for name in names {
        let mut letters = name.chars();
        let (rule, number) = (letters.next(), letters.next());
        assert!(rule.is_some_and(|c| "ijskcolh".contains(c)), "{name}");
        assert!(number.is_some_and(|c| c.is_ascii_digit()) && letters.next() == Some('_'), "{name}");
    }
}
