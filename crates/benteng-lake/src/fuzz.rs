//! What `tests/fuzz` calls; none of it is in a release build.

use iceberg::spec::{FormatVersion, Manifest, ManifestList};

use crate::tables::avro::{Content, weigh};
use crate::tables::cache::caught;

/// A manifest or a list of them: what the walk finds light costs the library little. A panic of the library is caught as a
/// node catches it; libFuzzer reports it all the same.
pub fn avro(bytes: &[u8]) {
    if weigh(bytes, Content::List).is_ok_and(|weight| weight <= 16 << 10) {
        let _ = caught(|| Manifest::parse_avro(bytes).is_ok());
        for version in [FormatVersion::V1, FormatVersion::V2, FormatVersion::V3] {
            let _ = caught(|| ManifestList::parse_with_version(bytes, version).is_ok());
        }
    }
}

/// The footer of a Parquet file: what passes the check is shallow to the decoder, too, and costs it little.
pub fn footer(bytes: &[u8]) {
    let Ok(footer) = crate::footer::decode_thrift(bytes) else { return };
    for column in footer.file_metadata().schema_descr().columns() {
        assert!(column.path().parts().len() <= 64, "the decoder has read another schema than the check");
    }
}
