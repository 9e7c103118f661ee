//! What a client may say about an upload.

use super::*;

fn code<T>(got: S3Result<T>) -> String {
    got.err().map_or_else(|| "fine".to_owned(), |e| e.code().as_str().to_owned())
}

#[test]
fn checksum_types_follow_the_algorithm() {
    let sum = |kind, composite| Ok(Some(UploadChecksum { kind, composite }));
    for (algorithm, kind, wanted) in [
        (None, None, Ok(None)),
        (Some("CRC32"), None, sum(ChecksumKind::Crc32, true)),
        (Some("CRC32"), Some("FULL_OBJECT"), sum(ChecksumKind::Crc32, false)),
        (Some("CRC32C"), Some("COMPOSITE"), sum(ChecksumKind::Crc32c, true)),
        (Some("CRC64NVME"), None, sum(ChecksumKind::Crc64Nvme, false)),
        (Some("CRC64NVME"), Some("COMPOSITE"), Err(())),
        (Some("SHA256"), None, sum(ChecksumKind::Sha256, true)),
        (Some("SHA1"), Some("FULL_OBJECT"), Err(())),
        (Some("MD5"), None, Err(())),
        (None, Some("COMPOSITE"), Err(())),
        (Some("CRC32"), Some("other"), Err(())),
    ] {
        assert_eq!(upload_checksum(algorithm, kind).map_err(|_| ()), wanted, "{algorithm:?} {kind:?}");
    }
}

#[test]
fn part_lists_are_checked_before_anything_is_asked() {
    let part = |number: Option<i32>, tag: Option<&str>| CompletedPart {
        part_number: number,
        e_tag: tag.map(|tag| ETag::Strong(tag.to_owned())),
        ..Default::default()
    };
    let tag = "d41d8cd98f00b204e9800998ecf8427e";
    for (list, wanted) in [
        (vec![], "MalformedXML"),
        (vec![part(Some(1), Some(tag))], "fine"),
        (vec![part(None, Some(tag))], "MalformedXML"),
        (
            vec![CompletedPart { checksum_sha512: Some("x".into()), ..part(Some(1), Some(tag)) }],
            "MalformedXML",
        ),
        (vec![part(Some(1), None)], "MalformedXML"),
        (vec![part(Some(0), Some(tag))], "InvalidArgument"),
        (vec![part(Some(10_001), Some(tag))], "InvalidArgument"),
        (vec![part(Some(1), Some("made up"))], "InvalidPart"),
        ((1..=10_001).map(|n| part(Some(n), Some(tag))).collect(), "MalformedXML"),
    ] {
        let count = list.len();
        assert_eq!(code(listed_parts(list)), wanted, "{count} parts");
    }
}

#[test]
fn part_numbers_and_upload_ids_have_bounds() {
    for (number, ok) in [(1, true), (10_000, true), (0, false), (10_001, false), (-1, false), (65_537, false)]
    {
        assert_eq!(part_number(number).is_ok(), ok, "{number}");
    }
    assert_eq!(code(upload_id("no-id")), "NoSuchUpload");
}

#[test]
fn a_group_is_skipped_as_a_whole() {
    let skip = behind("a/");
    assert!(skip.len() <= 1024 && skip.as_str() > "a/zzz\u{10FFFF}" && skip.as_str() < "a0");
    assert_eq!(group("a/b/c", "a/", "/").as_deref(), Some("a/b/"));
    assert_eq!(group("a/b", "a/", "/"), None);
    assert_eq!(group("a/b", "", ""), None);
    let id = BlobId::default();
    assert_eq!(after_marker("a/".into(), None, "", "/"), (behind("a/"), LAST_ID));
    assert_eq!(after_marker("a/b".into(), None, "", "/"), ("a/b".into(), LAST_ID));
    assert_eq!(after_marker("a".into(), Some(id), "", "/"), ("a".into(), id));
}

/// Folds uploads of these keys at "/". Returns the page, the looks that it took and the rows that they read.
fn fold(keys: &[String], limit: usize) -> (Folded, usize, usize) {
    let (upload, created) = (BlobId::default(), benteng_meta::ids::SiteTime(0));
    let line =
        |key: &String| UploadLine { key: key.clone(), upload, owner: String::new(), created, checksum: None };
    let (mut folded, mut looks, mut rows) = (Folded::new(None, limit), 0, 0);
    while folded.rows_next > 0 {
        let from = folded.after.as_ref().map_or(0, |(after, _)| keys.partition_point(|key| key <= after));
        let lines: Vec<UploadLine> = keys[from..].iter().take(folded.rows_next).map(line).collect();
        let more = from + lines.len() < keys.len();
        looks += 1;
        rows += lines.len();
        assert!(looks <= keys.len(), "the listing goes in circles");
        folded.add(Page { lines, more }, "", "/");
    }
    (folded, looks, rows)
}

#[test]
fn i7_a_listing_reads_little_more_than_it_shows() {
    for (groups, each, limit, cost) in [
        (500_usize, 1_usize, 1000_usize, (1_usize, 500_usize)),
        (500, 1, 1, (1, 2)),
        (500, 1, 0, (0, 0)),
        (1, 2000, 1, (2, 2)),
        (5, 2000, 1, (2, 3)),
        (5, 2000, 1000, (6, 1065)),
    ] {
        let keys: Vec<String> = (0..groups * each).map(|n| format!("{:03}/{n:05}", n / each)).collect();
        let (folded, looks, rows) = fold(&keys, limit);
        assert_eq!((folded.common.len(), folded.more), (groups.min(limit), (1..groups).contains(&limit)));
        assert_eq!((looks, rows), cost, "{limit} of {groups} groups of {each}");
    }
}

#[test]
fn a_group_of_the_longest_keys_is_shown_once() {
    let name = format!("{}/", "a".repeat(1022));
    let keys: Vec<String> = ('a'..='z').map(|last| format!("{name}{last}")).collect();
    let (folded, _, _) = fold(&keys, 2);
    assert_eq!((folded.common, folded.more), (vec![name], false));
}
