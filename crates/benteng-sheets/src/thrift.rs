//! A Parquet footer, looked through before it is decoded: the decoder recurses as deep as the schema goes, and makes room
//! for whatever a list or a group claims (I7). `benteng-lake` asks it too, and has its tests.
//!
//! The decoder reads a field that it knows by its number, whatever type the bytes name. So those must be of the type that
//! it expects: else it would find a schema within what is a text here.
//! Source: parquet 59 without `encryption`, `file/metadata/thrift/mod.rs`; Thrift's `thrift-compact-protocol.md`.

use Kind::{Binary, Bool, Byte, Double, Int, List, Schema, Struct, Unknown};

use crate::width::{WIDE, WIDTH_MAX};

/// Bytes of a footer.
pub const FOOTER_MAX: usize = 64 << 20;
/// Groups within each other, the root among them; also Thrift's own structures.
const DEPTH_MAX: usize = 64;
/// Elements of a list: room for a hundred bytes is made for one.
const LIST_MAX: usize = 1 << 20;
/// Bytes of a decoded schema: each column has its own copy of all names above it.
const SCHEMA_MAX: usize = 64 << 20;
const COLUMN_BYTES: usize = 256;

const CUT: &str = "the footer claims more than it holds";
const DEEP: &str = "the footer is nested deeper than 64";
const LARGE: &str = "the footer is too large";
const STRANGE: &str = "the footer is not as Parquet has it";

type Result<T> = std::result::Result<T, &'static str>;

/// Whether the decoder may be given these bytes; if not, why.
pub fn check(footer: &[u8]) -> Result<()> {
    if footer.len() > FOOTER_MAX {
        return Err(LARGE);
    }
    Rest(footer).value(STRUCT, FILE, 0)
}

/// What the decoder takes a value for.
#[derive(Clone, Copy)]
enum Kind {
    /// Skipped, as the type that the bytes name.
    Unknown,
    Bool,
    Byte,
    Int,
    Double,
    Binary,
    List(&'static Kind),
    /// Its fields, from number 1 on.
    Struct(&'static [Kind]),
    /// A list of [`ELEMENT`]: a tree, parents first.
    Schema,
}

/// The type of a structure, as the bytes name it.
const STRUCT: u8 = 12;

const EMPTY: Kind = Struct(&[]);
const INTS: Kind = List(&Int);
const FILE: Kind =
    Struct(&[Int, Schema, Int, List(&ROW_GROUP), List(&PAIR), Binary, List(&Struct(&[EMPTY]))]);
const PAIR: Kind = Struct(&[Binary, Binary]);
const ELEMENT: &[Kind] = &[Int, Int, Int, Binary, Int, Int, Int, Int, Int, LOGICAL];
const TIME: Kind = Struct(&[Bool, Struct(&[EMPTY, EMPTY, EMPTY])]);
const LOGICAL: Kind = Struct(&[
    EMPTY,                  // string
    EMPTY,                  // map
    EMPTY,                  // list
    EMPTY,                  // enum
    Struct(&[Int, Int]),    // decimal
    EMPTY,                  // date
    TIME,                   // time
    TIME,                   // timestamp
    Unknown,                // reserved
    Struct(&[Byte, Bool]),  // integer
    EMPTY,                  // null
    EMPTY,                  // JSON
    EMPTY,                  // BSON
    EMPTY,                  // UUID
    EMPTY,                  // float16
    Struct(&[Byte]),        // variant
    Struct(&[Binary]),      // geometry
    Struct(&[Binary, Int]), // geography
]);
const ROW_GROUP: Kind =
    Struct(&[List(&CHUNK), Int, Int, List(&Struct(&[Int, Bool, Bool])), Int, Unknown, Int]);
const CHUNK: Kind = Struct(&[Binary, Int, COLUMN, Int, Int, Int, Int]);
const STATISTICS: Kind = Struct(&[Binary, Binary, Int, Int, Binary, Binary, Bool, Bool]);
const BOX: Kind = Struct(&[Double; 8]);
const COLUMN: Kind = Struct(&[
    Int,                             // type
    INTS,                            // encodings
    Unknown,                         // path
    Int,                             // codec
    Int,                             // values
    Int,                             // bytes, unpacked
    Int,                             // bytes, packed
    Unknown,                         // pairs
    Int,                             // first page
    Int,                             // index page
    Int,                             // dictionary page
    STATISTICS,                      // bounds
    List(&Struct(&[Int, Int, Int])), // pages by encoding
    Int,                             // Bloom filter
    Int,                             // its length
    Struct(&[Int, INTS, INTS]),      // sizes
    Struct(&[BOX, INTS]),            // geometries
]);

/// Bytes that are not read yet.
#[derive(Clone, Copy)]
pub struct Rest<'a>(pub &'a [u8]);

impl Rest<'_> {
    /// The head of a list: the type of its elements, and how many they are.
    pub fn list(&mut self) -> Result<(u8, usize)> {
        let head = self.byte()?;
        let count = if head >> 4 == 15 { self.length()? } else { usize::from(head >> 4) };
        if count > LIST_MAX { Err(LARGE) } else { Ok((head & 15, count)) }
    }

    /// Passes a value whose bytes call it of type `named`.
    fn value(&mut self, named: u8, kind: Kind, depth: usize) -> Result<()> {
        if depth > DEPTH_MAX {
            return Err(DEEP);
        }
        match (named, kind) {
            (1 | 2, Bool | Unknown) => Ok(()),
            (3, Byte | Unknown) => self.skip(1),
            (4..=6, Int | Unknown) => self.varint().map(|_| ()),
            (7, Double | Unknown) => self.skip(8),
            (8, Binary | Unknown) => self.length().and_then(|length| self.skip(length)),
            (9 | 10, List(of)) => self.elements(*of, depth),
            (9 | 10, Unknown) => self.elements(Unknown, depth),
            (9 | 10, Schema) => self.schema(),
            (STRUCT, Struct(known)) => self.fields(known, depth),
            (STRUCT, Unknown) => self.fields(&[], depth),
            // Maps, too: no footer has one.
            _ => Err(STRANGE),
        }
    }

    fn elements(&mut self, kind: Kind, depth: usize) -> Result<()> {
        match self.list()? {
            // Booleans: no footer lists them, and the decoder skips them without taking their bytes.
            (1 | 2, 1..) => Err(STRANGE),
            (named, count) => (0..count).try_for_each(|_| self.value(named, kind, depth + 1)),
        }
    }

    fn fields(&mut self, known: &[Kind], depth: usize) -> Result<()> {
        let mut number = 0;
        while let Some((named, kind)) = self.field(&mut number, known)? {
            self.value(named, kind, depth + 1)?;
        }
        Ok(())
    }

    /// The head of the field after `number`, which becomes its own; `None` at the end of a structure.
    fn field(&mut self, number: &mut i16, known: &[Kind]) -> Result<Option<(u8, Kind)>> {
        let head = self.byte()?;
        *number = match (head >> 4, head & 15) {
            (_, 0) => return Ok(None),
            (0, _) => i16::try_from(self.signed()?).map_err(|_| STRANGE)?,
            (step, _) => number.checked_add(i16::from(step)).ok_or(STRANGE)?,
        };
        let kind = usize::try_from(*number).ok().and_then(|number| known.get(number.checked_sub(1)?));
        Ok(Some((head & 15, kind.copied().unwrap_or(Unknown))))
    }

    fn schema(&mut self) -> Result<()> {
        let (STRUCT, count) = self.list()? else { return Err(STRANGE) };
        // Of each group above: its children still to come, the bytes of its path.
        let mut open: Vec<(usize, usize)> = Vec::new();
        let mut room = SCHEMA_MAX;
        for _ in 0..count {
            let (name, children) = self.element()?;
            let mut path = name + size_of::<String>();
            if let Some((left, above)) = open.last_mut() {
                *left -= 1;
                path += *above;
            }
            room = room.checked_sub(COLUMN_BYTES + path).ok_or(LARGE)?;
            if children > 0 && open.len() == DEPTH_MAX {
                return Err(DEEP);
            }
            open.push((children, path));
            while let Some((0, _)) = open.last() {
                open.pop();
            }
        }
        if open.is_empty() { Ok(()) } else { Err(CUT) }
    }

    /// The length of an element's name, and its children. Of a field that comes twice the last counts.
    fn element(&mut self) -> Result<(usize, usize)> {
        let (mut number, mut name, mut children) = (0, 0, 0);
        while let Some((named, kind)) = self.field(&mut number, ELEMENT)? {
            let mut value = *self;
            self.value(named, kind, 0)?;
            match number {
                // Bytes of each value; -1: they differ.
                2 => match value.signed()? {
                    -1 => {}
                    bytes if usize::try_from(bytes).is_ok_and(|bytes| bytes <= WIDTH_MAX) => {}
                    _ => return Err(WIDE),
                },
                4 => name = value.length()?,
                5 => children = usize::try_from(value.signed()?).map_err(|_| STRANGE)?,
                _ => {}
            }
        }
        Ok((name, children))
    }

    /// A count of things that take a byte at least.
    fn length(&mut self) -> Result<usize> {
        let length = usize::try_from(self.varint()?).ok();
        length.filter(|length| *length <= self.0.len()).ok_or(CUT)
    }

    fn signed(&mut self) -> Result<i64> {
        let zigzag = self.varint()?;
        Ok((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
    }

    fn varint(&mut self) -> Result<u64> {
        let mut value = 0_u64;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.byte()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(STRANGE)
    }

    fn byte(&mut self) -> Result<u8> {
        let (first, rest) = self.0.split_first().ok_or(CUT)?;
        self.0 = rest;
        Ok(*first)
    }

    fn skip(&mut self, bytes: usize) -> Result<()> {
        self.0 = self.0.get(bytes..).ok_or(CUT)?;
        Ok(())
    }
}
