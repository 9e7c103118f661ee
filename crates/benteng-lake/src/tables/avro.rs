//! Avro files are walked before the library reads them: it unpacks without a limit, makes room for whatever a count claims,
//! and follows a type that holds itself until the stack ends (I7). Only the types of manifests and their lists pass.
//! Source: Avro specification, "Object Container Files"; `decode.rs` of apache-avro 0.21, which the walk must agree with.

use std::borrow::Cow;
use std::collections::HashMap;
use std::io::Read;

use serde_json::Value;

use super::paths::weigh_paths;

/// Bytes of all values of the header, of the schema among them, and of a block once it is unpacked.
const HEADER_MAX: usize = 4 << 20;
const SCHEMA_MAX: usize = 64 << 10;
const BLOCK_MAX: usize = 128 << 20;
/// Memory for the entries that a file becomes, and for the library's values on the way there.
const KEPT_MAX: usize = 512 << 20;
const DECODED_MAX: usize = 256 << 20;
/// What an entry takes of the first, and a value of each, about.
const ENTRY_KEPT: usize = 512;
const VALUE_KEPT: usize = 16;
const VALUE_DECODED: usize = 80;
/// Levels of a schema, its fields counted: a manifest has ten.
const DEPTH_MAX: usize = 24;
/// Bytes behind the header and each block.
const MARKER: usize = 16;

const CUT: &str = "is cut off or damaged";
const LARGE: &str = "would take too much memory";
const FOREIGN: &str = "has types that Iceberg does not write";

/// Errors say what is wrong with the file.
type Walked<T> = Result<T, &'static str>;

/// What a file is read as.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Content {
    /// The library decodes all of it at once.
    List,
    /// Entry by entry.
    Manifest,
}

/// Returns about how many bytes of memory the entries of a file take. Errors: the library must not see it.
pub(crate) fn weigh(file: &[u8], content: Content) -> Walked<usize> {
    let mut rest = Rest(file.strip_prefix(b"Obj\x01").ok_or("is no Avro file")?);
    let header = rest.header()?;
    let said = |key: &str| header.get(key.as_bytes()).copied();
    let schema = said("avro.schema").filter(|schema| schema.len() <= SCHEMA_MAX).ok_or(FOREIGN)?;
    let schema: Value = serde_json::from_slice(schema).map_err(|_| FOREIGN)?;
    let shape = Shape::of(&schema, &mut Names::new(), 0)?;
    weigh_paths(said("schema").unwrap_or_default()).map_err(|_| LARGE)?;
    // The library takes its first byte unseen.
    if said("avro.codec.compression_level").is_some_and(<[u8]>::is_empty) {
        return Err(CUT);
    }
    // Each entry gets all fields of the partition, written or not.
    let entry = ENTRY_KEPT + said("partition-spec").map_or(0, <[u8]>::len);
    let mut weight = Weight::default();
    while !rest.0.is_empty() {
        let (count, packed) = (rest.length()?, rest.bytes()?);
        rest.take(MARKER)?;
        let block = unpacked(said("avro.codec"), packed)?;
        weight.add(count.saturating_mul(entry).saturating_add(block.len()), 0)?;
        let mut values = Rest(&block);
        for _ in 0..count {
            if content == Content::Manifest {
                weight.decoded = 0;
            }
            shape.walk(&mut values, &mut weight)?;
        }
    }
    Ok(weight.kept)
}

fn unpacked<'a>(codec: Option<&[u8]>, packed: &'a [u8]) -> Walked<Cow<'a, [u8]>> {
    let block = match codec {
        None | Some(b"null") => return Ok(Cow::Borrowed(packed)),
        Some(b"deflate") => bounded(flate2::bufread::DeflateDecoder::new(packed))?,
        Some(b"zstandard") => bounded(zstd::Decoder::with_buffer(packed).map_err(|_| CUT)?)?,
        Some(b"snappy") => {
            let (packed, _checksum) = packed.split_last_chunk::<4>().ok_or(CUT)?;
            // Three bytes become 64 at most.
            if snap::raw::decompress_len(packed).map_err(|_| CUT)? > BLOCK_MAX.min(22 * packed.len()) {
                return Err(LARGE);
            }
            snap::raw::Decoder::new().decompress_vec(packed).map_err(|_| CUT)?
        }
        Some(_) => return Err("is packed otherwise than by deflate, zstandard or snappy"),
    };
    Ok(Cow::Owned(block))
}

fn bounded(reader: impl Read) -> Walked<Vec<u8>> {
    let mut block = Vec::new();
    reader.take(BLOCK_MAX as u64 + 1).read_to_end(&mut block).map_err(|_| CUT)?;
    if block.len() > BLOCK_MAX { Err(LARGE) } else { Ok(block) }
}

#[derive(Default)]
struct Weight {
    kept: usize,
    decoded: usize,
}

impl Weight {
    fn add(&mut self, kept: usize, decoded: usize) -> Walked<()> {
        self.kept = self.kept.saturating_add(kept);
        self.decoded = self.decoded.saturating_add(decoded);
        if self.kept > KEPT_MAX || self.decoded > DECODED_MAX { Err(LARGE) } else { Ok(()) }
    }
}

/// How the values of a type are written.
enum Shape {
    Fixed(usize),
    Number,
    Bytes,
    Array(Box<Shape>),
    Union(Vec<Shape>),
    /// With the length of each field's name: the library copies that beside each value.
    Record(Vec<(usize, Shape)>),
}

/// Sizes of the types that have names, whatever their namespaces; `None`: a record, to which nothing may refer.
type Names = HashMap<String, Option<usize>>;

impl Shape {
    fn of(schema: &Value, names: &mut Names, depth: usize) -> Walked<Shape> {
        match schema {
            _ if depth > DEPTH_MAX => Err(FOREIGN),
            Value::String(name) => Ok(match name.as_str() {
                "null" => Shape::Fixed(0),
                "boolean" => Shape::Fixed(1),
                "float" => Shape::Fixed(4),
                "double" => Shape::Fixed(8),
                "int" | "long" => Shape::Number,
                "bytes" | "string" => Shape::Bytes,
                name => Shape::Fixed(names.get(short(name)).copied().flatten().ok_or(FOREIGN)?),
            }),
            Value::Array(all) => {
                let all = all.iter().map(|one| Shape::of(one, names, depth + 1));
                Ok(Shape::Union(all.collect::<Walked<_>>()?))
            }
            Value::Object(_) => {
                match (schema["logicalType"].as_str(), Shape::complex(schema, names, depth + 1)?) {
                    // The library reads a length first, against the specification.
                    (Some("uuid"), Shape::Fixed(16)) if schema["type"] == "fixed" => Ok(Shape::Bytes),
                    (Some("uuid"), Shape::Fixed(_)) | (Some("duration" | "big-decimal"), _) => Err(FOREIGN),
                    (_, shape) => Ok(shape),
                }
            }
            _ => Err(FOREIGN),
        }
    }

    /// Of a type with attributes, or of a field.
    fn complex(schema: &Value, names: &mut Names, depth: usize) -> Walked<Shape> {
        match schema["type"].as_str() {
            Some("array") => Ok(Shape::Array(Box::new(Shape::of(&schema["items"], names, depth)?))),
            Some("fixed") => {
                let size =
                    schema["size"].as_u64().and_then(|size| usize::try_from(size).ok()).ok_or(FOREIGN)?;
                define(schema, Some(size), names)?;
                Ok(Shape::Fixed(size))
            }
            Some("record") => {
                define(schema, None, names)?;
                let mut fields = Vec::new();
                for field in schema["fields"].as_array().ok_or(FOREIGN)? {
                    fields.push((
                        field["name"].as_str().ok_or(FOREIGN)?.len(),
                        Shape::of(field, names, depth)?,
                    ));
                }
                Ok(Shape::Record(fields))
            }
            _ => Shape::of(&schema["type"], names, depth),
        }
    }

    /// Passes one value. Each weighs something, so those of no bytes come to an end as well.
    fn walk(&self, rest: &mut Rest<'_>, weight: &mut Weight) -> Walked<()> {
        weight.add(VALUE_KEPT, VALUE_DECODED)?;
        match self {
            Shape::Fixed(size) => weight.add(0, rest.take(*size)?.len()),
            Shape::Number => rest.number().map(drop),
            Shape::Bytes => weight.add(0, rest.bytes()?.len()),
            Shape::Union(all) => all.get(rest.length()?).ok_or(CUT)?.walk(rest, weight),
            Shape::Record(fields) => fields.iter().try_for_each(|(name, field)| {
                weight.add(0, *name)?;
                field.walk(rest, weight)
            }),
            Shape::Array(item) => rest.items(|rest| item.walk(rest, weight)),
        }
    }
}

/// Notes the name of a type, unless the library might take it for another one, or would panic at it.
fn define(schema: &Value, size: Option<usize>, names: &mut Names) -> Walked<()> {
    let whole = schema["name"].as_str().ok_or(FOREIGN)?;
    let name = short(whole);
    let unclear = ["record", "array", "map", "enum", "fixed"].contains(&name)
        || !whole.strip_prefix('.').unwrap_or(whole).split('.').all(is_word)
        || schema["aliases"].as_array().is_some_and(|aliases| !aliases.is_empty())
        || names.insert(name.to_owned(), size).is_some_and(|before| before != size);
    if unclear { Err(FOREIGN) } else { Ok(()) }
}

fn is_word(word: &str) -> bool {
    word.starts_with(|c: char| !c.is_ascii_digit())
        && word.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

fn short(name: &str) -> &str {
    name.rsplit_once('.').map_or(name, |(_, last)| last)
}

/// Bytes that are not read yet.
struct Rest<'a>(&'a [u8]);

impl<'a> Rest<'a> {
    fn take(&mut self, length: usize) -> Walked<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(length).ok_or(CUT)?;
        self.0 = rest;
        Ok(taken)
    }

    fn number(&mut self) -> Walked<i64> {
        let mut zigzag = 0_u64;
        for place in 0..10 {
            let byte = self.take(1)?[0];
            zigzag |= u64::from(byte & 0x7f) << (7 * place);
            if byte < 0x80 {
                return Ok((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed());
            }
        }
        Err(CUT)
    }

    fn length(&mut self) -> Walked<usize> {
        usize::try_from(self.number()?).map_err(|_| CUT)
    }

    fn bytes(&mut self) -> Walked<&'a [u8]> {
        let length = self.length()?;
        self.take(length)
    }

    /// Passes the items of an array or a map.
    fn items(&mut self, mut item: impl FnMut(&mut Rest<'a>) -> Walked<()>) -> Walked<()> {
        loop {
            let count = self.number()?;
            if count == 0 {
                return Ok(());
            }
            if count < 0 {
                // Their bytes, which the library does not go by.
                self.number()?;
            }
            for _ in 0..count.unsigned_abs() {
                item(self)?;
            }
        }
    }

    fn header(&mut self) -> Walked<HashMap<&'a [u8], &'a [u8]>> {
        let (mut header, mut bytes) = (HashMap::new(), 0_usize);
        self.items(|rest| {
            let (key, value) = (rest.bytes()?, rest.bytes()?);
            header.insert(key, value);
            bytes += VALUE_DECODED + key.len() + value.len();
            if bytes > HEADER_MAX { Err(LARGE) } else { Ok(()) }
        })?;
        self.take(MARKER)?;
        Ok(header)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn length(of: usize) -> Vec<u8> {
        let (mut left, mut out) = (of << 1, Vec::new());
        while left >= 0x80 {
            out.push(left.to_le_bytes()[0] | 0x80);
            left >>= 7;
        }
        out.push(left.to_le_bytes()[0]);
        out
    }

    fn file(schema: &str, codec: &str, count: usize, block: &[u8]) -> Vec<u8> {
        let counted = |bytes: &[u8]| [length(bytes.len()), bytes.to_vec()].concat();
        let header =
            ["avro.schema", schema, "avro.codec", codec].map(|text| counted(text.as_bytes())).concat();
        [b"Obj\x01\x04".to_vec(), header, vec![0; 1 + MARKER], length(count), counted(block), vec![0; MARKER]]
            .concat()
    }

    fn check(schema: &str, codec: &str, count: usize, block: &[u8], expected: Option<&str>) {
        assert_eq!(
            weigh(&file(schema, codec, count, block), Content::List).err(),
            expected,
            "{schema} {codec}"
        );
    }

    #[test]
    fn what_engines_write_passes_whole_and_not_cut() {
        let schema = r#"{"type": "record", "name": "r", "fields": [
            {"name": "a", "type": {"type": "fixed", "name": "f", "size": 2}}, {"name": "b", "type": ["null", "f"]},
            {"name": "c", "type": {"type": "array", "logicalType": "map", "items": "string"}}]}"#;
        let block: &[u8] = b"aa\x02bb\x01\x04\x02c\x00";
        check(schema, "null", 1, block, None);
        let deflated = bounded(flate2::read::DeflateEncoder::new(block, flate2::Compression::fast()));
        check(schema, "deflate", 1, &deflated.expect("packed"), None);
        check(schema, "zstandard", 1, &zstd::encode_all(block, 1).expect("packed"), None);
        let snapped = snap::raw::Encoder::new().compress_vec(block).expect("packed");
        check(schema, "snappy", 1, &[snapped, vec![0; 4]].concat(), None);
        for end in 0..block.len() {
            check(schema, "null", 1, &block[..end], Some(CUT));
        }
    }

    #[test]
    fn i7_no_claim_of_a_file_is_believed() {
        let (null, many) = (r#""null""#, length(500_000_000));
        check(null, "null", 1 << 60, b"", Some(LARGE));
        check(r#"{"type": "array", "items": "null"}"#, "null", 1, &many, Some(LARGE));
        check(r#"{"type": "array", "items": "int"}"#, "null", 1, &many, Some(CUT));
        check(r#"{"type": "fixed", "name": "f", "size": 1000000000000}"#, "null", 1, b"a", Some(CUT));
        let itself = r#"{"type": "record", "name": "r", "fields": [{"name": "a", "type": "r"}]}"#;
        check(itself, "null", 1, b"a", Some(FOREIGN));
        check(r#"{"type": "fixed", "name": "a-b", "size": 1}"#, "null", 1, b"a", Some(FOREIGN));
        check(null, "snappy", 1, b"a", Some(CUT));
        check(null, "snappy", 1, b"\xff\xff\xff\x07sums", Some(LARGE));
        check(null, "snappy", 1, b"\xff\xff\xff\xff\x07sums", Some(LARGE));
        let frame = zstd::encode_all(std::io::repeat(0).take(1 << 20), 1).expect("packed");
        check(null, "zstandard", 1, &frame.repeat(129), Some(LARGE));
    }
}
