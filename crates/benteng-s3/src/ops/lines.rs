//! Lines of a listing, as they stand in the answer. A page has a thousand of them, and s3s's way by typed values and
//! events took more time than finding them did: these go around it. The test holds each line to what s3s writes.

use std::io::Write;

use benteng_meta::ObjectRow;
use benteng_meta::ids::SiteTime;
use s3s::xml::{SerializeContent, Serializer};
use s3s::{S3Response, S3Result};

use crate::call::Call;
use crate::fault::internal;
use crate::front::finish_xml;
use crate::{checksum, names, xml};

/// Most lines are shorter, with their keys: a page that outgrows its room is copied.
const LINE_BYTES: usize = 384;

/// Prints the elements of a listing before the lines that the call has, and leaves s3s an empty one to put around
/// them: it answers 500 where a key, a prefix or a marker holds a control character.
pub(super) fn listing<T: SerializeContent + Default>(call: &Call, output: &T) -> S3Result<S3Response<T>> {
    let mut elements = Vec::new();
    let printed = output.serialize_content(&mut Serializer::new(&mut elements));
    printed.map_err(|e| internal(&format!("a listing could not be printed: {e}")))?;
    let mut lines = call.take_lines();
    lines.splice(..0, finish_xml(elements.into(), "").iter().copied());
    call.answer_lines(lines);
    Ok(S3Response::new(T::default()))
}

/// `Contents` elements, one after the other.
pub(super) struct Lines(Vec<u8>);

impl Lines {
    pub(super) fn with_capacity(count: usize) -> Lines {
        Lines(Vec::with_capacity(count * LINE_BYTES))
    }

    /// Adds an object; `key` as it is shown, `owner` if that was asked for.
    pub(super) fn add(&mut self, key: &str, row: &ObjectRow, owner: Option<&str>) {
        self.raw("<Contents>");
        if let Some((kind, composite)) = row.checksum {
            self.raw("<ChecksumAlgorithm>");
            self.raw(checksum::name(kind).as_str());
            self.raw("</ChecksumAlgorithm><ChecksumType>");
            self.raw(checksum::type_name(composite).as_str());
            self.raw("</ChecksumType>");
        }
        // Writing into memory does not fail.
        let _ = write!(self.0, "<ETag>\"{}\"</ETag>", row.etag);
        self.raw("<Key>");
        self.text(key);
        self.raw("</Key><LastModified>");
        self.time(row.modified);
        self.raw("</LastModified>");
        if let Some(owner) = owner {
            self.raw("<Owner><DisplayName>");
            self.text(owner);
            self.raw("</DisplayName><ID>");
            self.text(owner);
            self.raw("</ID></Owner>");
        }
        let _ = write!(self.0, "<Size>{}</Size>", row.size);
        self.raw("<StorageClass>STANDARD</StorageClass></Contents>");
    }

    pub(super) fn into_bytes(self) -> Vec<u8> {
        self.0
    }

    fn raw(&mut self, text: &str) {
        self.0.extend_from_slice(text.as_bytes());
    }

    /// Text with what XML would read otherwise, or change, written as references.
    fn text(&mut self, text: &str) {
        // Most have none. Without a way out in the middle, many bytes are looked at in one step.
        let is_special = |byte: u8| (byte < b' ') | matches!(byte, b'<' | b'>' | b'&' | b'\'' | b'"');
        if !text.bytes().fold(false, |found, byte| found | is_special(byte)) {
            return self.raw(text);
        }
        let mut plain = 0;
        for (at, byte) in text.bytes().enumerate() {
            let reference = match byte {
                b'<' => "&lt;",
                b'>' => "&gt;",
                b'&' => "&amp;",
                b'\'' => "&apos;",
                b'"' => "&quot;",
                b'\r' => "&#13;",
                _ if xml::needs_reference(byte) => "",
                _ => continue,
            };
            self.0.extend_from_slice(&text.as_bytes()[plain..at]);
            self.raw(reference);
            if reference.is_empty() {
                let _ = write!(self.0, "&#x{byte:X};");
            }
            plain = at + 1;
        }
        self.0.extend_from_slice(&text.as_bytes()[plain..]);
    }

    /// `2026-12-18T04:05:06.789Z`.
    fn time(&mut self, at: SiteTime) {
        let at = names::date(at);
        let (hour, minute, second, thousandth) = at.to_hms_milli();
        let year = u32::try_from(at.year()).unwrap_or(0);
        let parts = [
            (year, 0..4),
            (u8::from(at.month()).into(), 5..7),
            (at.day().into(), 8..10),
            (hour.into(), 11..13),
            (minute.into(), 14..16),
            (second.into(), 17..19),
            (thousandth.into(), 20..23),
        ];
        let mut text = *b"0000-00-00T00:00:00.000Z";
        for (mut rest, digits) in parts {
            for digit in text[digits].iter_mut().rev() {
                *digit += u8::try_from(rest % 10).unwrap_or(0);
                rest /= 10;
            }
        }
        self.0.extend_from_slice(&text);
    }
}

#[cfg(test)]
mod tests {
    use benteng_meta::ids::{BlobId, StateSeq};
    use benteng_meta::{ChecksumKind, ETag};
    use proptest::prelude::*;
    use s3s::dto;

    use super::*;

    proptest! {
        #[test]
        fn a_line_is_what_s3s_writes(
            key in ".{0,40}",
            md5: [u8; 16],
            parts in proptest::option::of(1u16..10_001),
            size in 0..(5u64 << 40),
            // Up to the year 9999.
            modified in 0i64..253_402_300_800_000_000,
            composite: Option<bool>,
            owner in proptest::option::of(".{0,9}"),
        ) {
            let checksum = composite.map(|composite| (ChecksumKind::Crc64Nvme, composite));
            let row = ObjectRow {
                blob: BlobId(uuid::Uuid::nil()),
                size,
                etag: ETag { md5, parts },
                modified: SiteTime(modified),
                seq: StateSeq(1),
                checksum,
            };
            let mut lines = Lines::with_capacity(1);
            lines.add(&key, &row, owner.as_deref());
            let theirs = dto::Object {
                checksum_algorithm: checksum.map(|(kind, _)| vec![checksum::name(kind)]),
                checksum_type: checksum.map(|(_, composite)| checksum::type_name(composite)),
                e_tag: Some(dto::ETag::Strong(row.etag.to_string())),
                key: Some(key),
                last_modified: Some(names::timestamp(row.modified)),
                owner: owner.map(|name| dto::Owner { display_name: Some(name.clone()), id: Some(name) }),
                restore_status: None,
                size: i64::try_from(size).ok(),
                storage_class: Some(dto::ObjectStorageClass::from_static(dto::ObjectStorageClass::STANDARD)),
            };
            let mut written = Vec::new();
            Serializer::new(&mut written).content("Contents", &theirs).expect("memory takes it");
            let written = finish_xml(written.into(), "");
            let ours = lines.into_bytes();
            prop_assert_eq!(String::from_utf8_lossy(&ours), String::from_utf8_lossy(&written));
        }
    }
}
