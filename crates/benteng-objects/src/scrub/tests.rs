//! How passes begin and end.

use super::*;

#[test]
fn a_pass_that_is_asked_for_begins_anew_and_counts_by_itself() {
    let scrubbing = Scrubbing::default();
    let after = ChunkId { blob: BlobId::default(), part: PartNumber(1), attempt: Attempt(1), sequence: 1 };
    scrubbing.change(|pass| (pass.ended, pass.after, pass.bytes, pass.found) = (4, Some(after), 70, 2));
    assert_eq!(scrubbing.begin(SiteTime(9)), 5);
    let report = scrubbing.report(100, &GroupStatus::default());
    assert_eq!((report.ended, report.bytes, report.found, report.asked), (4, 0, 2, true));
    assert_eq!(report.started, Some(SiteTime(9)));
    assert_eq!(scrubbing.pass().after, None);
    let kept = codec::encode(&scrubbing.pass());
    assert_eq!(codec::decode::<Pass>(&kept).ok(), Some(scrubbing.pass()), "it outlives the process");
}

#[test]
fn i4_a_first_pass_keeps_its_date_until_it_ends() {
    let scrubbing = Scrubbing::default();
    let date = |now| scrubbing.change(|pass| pass.date_first(SiteTime(now)));
    assert_eq!((date(1), date(2)), (true, false));
    scrubbing.begin(SiteTime(3));
    assert_eq!(scrubbing.pass().started, Some(SiteTime(1)));
    scrubbing.change(|pass| pass.end(SiteTime(4)));
    assert_eq!((date(5), scrubbing.pass().started), (false, None));
    scrubbing.change(|pass| pass.started = Some(SiteTime(6)));
    scrubbing.begin(SiteTime(7));
    assert_eq!(scrubbing.pass().started, Some(SiteTime(7)));
}

#[test]
fn who_asks_again_and_again_sees_an_end() {
    let scrubbing = Scrubbing::default();
    assert_eq!(scrubbing.begin(SiteTime(1)), 1);
    scrubbing.change(|pass| pass.bytes = 70);
    assert_eq!((scrubbing.begin(SiteTime(2)), scrubbing.begin(SiteTime(3))), (2, 2));
    assert_eq!(scrubbing.pass().bytes, 70, "the first one goes on");
    scrubbing.change(|pass| pass.end(SiteTime(4)));
    assert_eq!((scrubbing.pass().ended, scrubbing.pass().asked, scrubbing.pass().bytes), (1, true, 0));
    scrubbing.change(|pass| pass.end(SiteTime(5)));
    assert_eq!((scrubbing.pass().ended, scrubbing.pass().asked), (2, false));
}

#[test]
fn log_and_store_are_read_within_the_period_and_whenever_somebody_asks() {
    let period = Duration::from_secs(400);
    let check = |asked: bool, log_ended: Option<i64>, now: i64, goes_on: bool| {
        let log_ended = log_ended.map(|at| SiteTime(at * 1_000_000));
        let mut pass = Pass { asked, log_ended, ..Pass::default() };
        pass.chunks_ended(SiteTime(now * 1_000_000), period);
        let expected = if goes_on { (Part::Segments(Mark::default()), 0) } else { (Part::Chunks, 1) };
        assert_eq!((pass.part, pass.ended), expected, "{asked} {log_ended:?} {now}");
    };
    check(false, None, 5, true);
    check(false, Some(10), 109, false);
    check(false, Some(10), 110, true);
    check(true, Some(10), 11, true);
    let mut pass = Pass { log_ended: Some(SiteTime(7)), log_found: 2, found: 3, ..Pass::default() };
    pass.end(SiteTime(9));
    assert_eq!((pass.log_ended, pass.log_found, pass.found), (Some(SiteTime(7)), 2, 3));
}
