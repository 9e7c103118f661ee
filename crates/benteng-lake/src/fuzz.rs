//! What `tests/fuzz` calls; none of it is in a release build.

/// The footer of a Parquet file: what passes the check is shallow to the decoder, too, and costs it little.
pub fn footer(bytes: &[u8]) {
    let Ok(footer) = crate::footer::decode_thrift(bytes) else { return };
    for column in footer.file_metadata().schema_descr().columns() {
        assert!(column.path().parts().len() <= 64, "the decoder has read another schema than the check");
    }
}
