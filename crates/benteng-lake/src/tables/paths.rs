//! The library keeps the whole path of each nested field, four times: one long name above many fields takes their product
//! in memory. So JSON that may hold a schema is weighed before the library reads it (I7).
//! Source: `IndexByName` of iceberg 0.10.

use iceberg::spec::{NestedFieldRef, Schema};

use crate::{Error, Result};

/// Bytes of all paths.
const PATHS_MAX: usize = 128 << 20;
/// Twice what the reader of JSON follows.
const DEPTH_MAX: usize = 256;

/// An object or array that has not ended yet. A field may be written as either, and its keys with escapes: so each counts as
/// a field, and its longest text as its name.
#[derive(Default)]
struct Open {
    longest: usize,
    within: usize,
}

/// Returns about how many bytes the paths of all nested fields in some JSON have. Errors: `BadMetadata`: too many.
pub fn weigh_paths(json: &[u8]) -> Result<usize> {
    let bad = |why: &str| Err(Error::BadMetadata(why.to_owned()));
    let (mut open, mut paths) = (Vec::<Open>::new(), 0_usize);
    let mut at = 0;
    while at < json.len() {
        match json[at] {
            b'{' | b'[' if open.len() == DEPTH_MAX => {
                return bad("it is nested too deeply; flatten its types");
            }
            b'{' | b'[' => open.push(Open::default()),
            b'}' | b']' => {
                // The outermost one is no field.
                if let (Some(ended), Some(around)) = (open.pop(), open.last_mut()) {
                    paths = paths.saturating_add(ended.longest.saturating_mul(ended.within));
                    around.within += ended.within + 1;
                }
            }
            b'"' => {
                let start = at;
                at += 1;
                while at < json.len() && json[at] != b'"' {
                    at += if json[at] == b'\\' { 2 } else { 1 };
                }
                if let Some(around) = open.last_mut()
                    && at - start > around.longest
                    && !json[..start].trim_ascii_end().ends_with(br#""doc":"#)
                {
                    around.longest = at - start;
                }
            }
            _ => {}
        }
        at += 1;
    }
    if paths > PATHS_MAX {
        return bad("the paths of its nested fields have more than 128 MiB; give structures shorter names");
    }
    Ok(paths)
}

/// The schema of these columns. Errors: as [`weigh_paths`]; `Iceberg`.
pub(crate) fn schema_of(fields: Vec<NestedFieldRef>) -> Result<Schema> {
    weigh_paths(&serde_json::to_vec(&fields).map_err(|e| Error::BadMetadata(e.to_string()))?)?;
    Ok(Schema::builder().with_fields(fields).build()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn i7_a_long_name_above_many_fields_is_refused_however_it_is_written() {
        let (long, many) =
            (format!(r#""\"]{}""#, "n".repeat(70_000)), format!("[{}{{}}]", "{},".repeat(2000)));
        for (json, passes) in [
            (r#"[{"name": LONG, "type": MANY}]"#, false),
            (r#"[{"type": MANY, "n\u0061me": LONG}]"#, false),
            ("[[1, LONG, true, MANY]]", false),
            (r#"[{"name": "a", "doc": LONG, "type": MANY}]"#, true),
            (r#"[{"name": LONG}, {"type": MANY}]"#, true),
            (r#"{"location": LONG, "snapshots": MANY}"#, true),
            (r#"]["\"#, true),
        ] {
            let whole = json.replace("LONG", &long).replace("MANY", &many);
            assert_eq!(weigh_paths(whole.as_bytes()).is_ok(), passes, "{json}");
        }
        assert!(weigh_paths(&[b'['; DEPTH_MAX + 1]).is_err());
    }
}
