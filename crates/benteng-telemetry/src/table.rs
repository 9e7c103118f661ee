//! Tables with fixed columns: one list makes the row, its builder and the documented schema.

use std::borrow::Cow;
use std::fmt::{Debug, Write as _};
use std::net::IpAddr;
use std::sync::Arc;

use arrow::array::{
    ArrayRef, BooleanBuilder, Float64Builder, Int64Builder, ListBuilder, StringBuilder,
    TimestampMicrosecondBuilder,
};
use arrow::datatypes::{DataType, Field, TimeUnit};

use crate::decoded::Micros;
use crate::syslog::structured_json;

/// Rows that a new builder has room for: about a datagram's worth.
const ROOM: usize = 32;

/// A column that is being filled.
pub(crate) trait Column: Default {
    /// What one cell is given as.
    type Cell<'a>: Copy + Debug + PartialEq;
    /// Its type in Arrow.
    fn data_type() -> DataType;
    /// Appends a cell.
    fn push(&mut self, cell: Option<Self::Cell<'_>>);
    /// The cells so far; the column is empty afterwards.
    fn take(&mut self) -> ArrayRef;
}

/// The type of every column of time.
pub(crate) fn time_type() -> DataType {
    DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into()))
}

/// Points in time.
pub(crate) struct Time(TimestampMicrosecondBuilder);

impl Default for Time {
    fn default() -> Self {
        Time(TimestampMicrosecondBuilder::with_capacity(ROOM).with_data_type(time_type()))
    }
}

impl Column for Time {
    type Cell<'a> = Micros;
    fn data_type() -> DataType {
        time_type()
    }
    fn push(&mut self, cell: Option<Micros>) {
        self.0.append_option(cell.map(|time| time.0));
    }
    fn take(&mut self) -> ArrayRef {
        Arc::new(self.0.finish())
    }
}

macro_rules! plain {
    ($(#[$about:meta])* $name:ident, $builder:ident, $cell:ty, $type:ident) => {
        $(#[$about])*
        pub(crate) struct $name($builder);
        impl Default for $name {
            fn default() -> Self {
                $name($builder::with_capacity(ROOM))
            }
        }
        impl Column for $name {
            type Cell<'a> = $cell;
            fn data_type() -> DataType {
                DataType::$type
            }
            fn push(&mut self, cell: Option<$cell>) {
                self.0.append_option(cell);
            }
            fn take(&mut self) -> ArrayRef {
                Arc::new(self.0.finish())
            }
        }
    };
}
plain!(
    /// Whole numbers.
    Integer,
    Int64Builder,
    i64,
    Int64
);
plain!(
    /// Numbers.
    Float,
    Float64Builder,
    f64,
    Float64
);
plain!(
    /// Yes or no.
    Flag,
    BooleanBuilder,
    bool,
    Boolean
);

macro_rules! lists {
    ($(#[$about:meta])* $name:ident, $builder:ident, $cell:ty, $type:ident) => {
        $(#[$about])*
        #[derive(Default)]
        pub(crate) struct $name(ListBuilder<$builder>);
        impl Column for $name {
            type Cell<'a> = &'a [$cell];
            fn data_type() -> DataType {
                DataType::List(Arc::new(Field::new_list_field(DataType::$type, true)))
            }
            fn push(&mut self, cell: Option<&[$cell]>) {
                self.0.values().append_slice(cell.unwrap_or_default());
                self.0.append(cell.is_some());
            }
            fn take(&mut self) -> ArrayRef {
                Arc::new(self.0.finish())
            }
        }
    };
}
lists!(
    /// Lists of numbers.
    Floats,
    Float64Builder,
    f64,
    Float64
);
lists!(
    /// Lists of whole numbers.
    Integers,
    Int64Builder,
    i64,
    Int64
);

macro_rules! texts {
    ($(#[$about:meta])* $name:ident, $life:lifetime, $cell:ty, $push:expr) => {
        $(#[$about])*
        pub(crate) struct $name(StringBuilder);
        impl Default for $name {
            fn default() -> Self {
                $name(StringBuilder::with_capacity(ROOM, ROOM * 16))
            }
        }
        impl Column for $name {
            type Cell<$life> = $cell;
            fn data_type() -> DataType {
                DataType::Utf8
            }
            fn push(&mut self, cell: Option<Self::Cell<'_>>) {
                match cell {
                    Some(cell) => $push(&mut self.0, cell),
                    None => self.0.append_null(),
                }
            }
            fn take(&mut self) -> ArrayRef {
                Arc::new(self.0.finish())
            }
        }
    };
}
texts!(/// Texts.
    Text, 'a, &'a str, |texts: &mut StringBuilder, text: &str| texts.append_value(text));
texts!(/// Texts whose encoding the sender does not say: UTF-8, else Latin-1, which loses no byte.
    Octets, 'a, &'a [u8], push_octets);
texts!(/// Structured data of syslog, as JSON.
    Structured, 'a, &'a [u8], |texts: &mut StringBuilder, data: &[u8]| texts.append_value(structured_json(data)));
texts!(/// IP addresses as text: a person reads and compares them in SQL without a function, and
    /// Parquet's dictionaries store each once. 16 bytes would save some 20 ns an address.
    Address, 'a, IpAddr, push_address);

/// Octets as text: UTF-8, else Latin-1.
pub(crate) fn text(octets: &[u8]) -> Cow<'_, str> {
    match std::str::from_utf8(octets) {
        Ok(text) => Cow::Borrowed(text),
        Err(_) => octets.iter().map(|&octet| char::from(octet)).collect(),
    }
}

fn push_octets(texts: &mut StringBuilder, octets: &[u8]) {
    texts.append_value(text(octets));
}

fn push_address(texts: &mut StringBuilder, address: IpAddr) {
    match address.to_canonical() {
        IpAddr::V4(address) => {
            // Three times as fast as `Display`, and there are three of them in every flow.
            let mut text = [0_u8; 15];
            let mut len = 0;
            for (n, octet) in address.octets().into_iter().enumerate() {
                if n > 0 {
                    text[len] = b'.';
                    len += 1;
                }
                for (least, digit) in [(100, octet / 100), (10, octet / 10 % 10), (0, octet % 10)] {
                    if octet >= least {
                        text[len] = b'0' + digit;
                        len += 1;
                    }
                }
            }
            texts.append_value(std::str::from_utf8(&text[..len]).unwrap_or_default());
        }
        IpAddr::V6(address) => {
            // Writing into a builder of text cannot fail.
            let _ = write!(texts, "{address}");
            texts.append_value("");
        }
    }
}

/// What one cell of a column is given as: [`Column::Cell`], written out. A struct that names it
/// through the trait could not lend its texts for a shorter time than they live.
macro_rules! cell {
    ($life:lifetime, Time) => { $crate::Micros };
    ($life:lifetime, Integer) => { i64 };
    ($life:lifetime, Float) => { f64 };
    ($life:lifetime, Flag) => { bool };
    ($life:lifetime, Floats) => { &$life [f64] };
    ($life:lifetime, Integers) => { &$life [i64] };
    ($life:lifetime, Text) => { &$life str };
    ($life:lifetime, Octets) => { &$life [u8] };
    ($life:lifetime, Structured) => { &$life [u8] };
    ($life:lifetime, Address) => { std::net::IpAddr };
}
pub(crate) use cell;

/// Makes a row, a builder of rows and a schema out of one list of columns. Each column's line of
/// documentation becomes its field's metadata `comment`, so that the table explains itself. Where rows
/// are of series, `role` says which columns tell those apart: `tag`, `tags` (a JSON object of them) or `source`.
macro_rules! table {
    (
        $(#[$about:meta])*
        $row:ident, $rows:ident, $name:literal {
            $(#[doc = $doc:literal] $column:ident: $kind:ident $(($role:literal))?,)+
        }
    ) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, Default, PartialEq)]
        pub struct $row<'a> {
            $(#[doc = $doc] pub $column: Option<$crate::table::cell!('a, $kind)>,)+
        }

        #[doc = concat!("Rows of table `", $name, "` that gather until they are taken.")]
        #[derive(Default)]
        pub struct $rows {
            len: usize,
            $($column: $crate::table::$kind,)+
        }

        impl $rows {
            /// The table's schema; each field's metadata has a `comment`.
            pub fn schema() -> arrow::datatypes::SchemaRef {
                static SCHEMA: std::sync::LazyLock<arrow::datatypes::SchemaRef> = std::sync::LazyLock::new(|| {
                    let fields = vec![$(
                        arrow::datatypes::Field::new(
                            stringify!($column),
                            <$crate::table::$kind as $crate::table::Column>::data_type(),
                            true,
                        )
                        .with_metadata(std::collections::HashMap::from_iter(
                            [("comment", $doc.trim()) $(, ("role", $role))?]
                                .map(|(name, text)| (name.to_owned(), text.to_owned())),
                        )),
                    )+];
                    std::sync::Arc::new(arrow::datatypes::Schema::new(fields))
                });
                std::sync::Arc::clone(&SCHEMA)
            }

            /// Appends a row.
            pub fn push(&mut self, row: &$row<'_>) {
                $($crate::table::Column::push(&mut self.$column, row.$column);)+
                self.len += 1;
            }

            /// How many rows there are.
            pub fn len(&self) -> usize {
                self.len
            }

            /// Whether there are none.
            pub fn is_empty(&self) -> bool {
                self.len == 0
            }

            /// The rows so far, `None` without any; there are none afterwards.
            pub fn take(&mut self) -> Option<$crate::Rows> {
                if std::mem::take(&mut self.len) == 0 {
                    return None;
                }
                let columns = vec![$($crate::table::Column::take(&mut self.$column),)+];
                let rows = arrow::array::RecordBatch::try_new(Self::schema(), columns);
                let rows = rows.expect("push gives every column a cell of its own type");
                Some($crate::Rows { table: $name.to_owned(), rows })
            }
        }
    };
}
pub(crate) use table;

#[cfg(test)]
mod tests {
    use arrow::array::AsArray;

    use super::*;

    #[test]
    fn addresses_read_as_everywhere() {
        let shown = ["0.0.0.0", "10.20.30.40", "255.100.9.99", "2001:db8::1", "::", "100.0.101.10"];
        let mut column = Address::default();
        shown.iter().for_each(|text| column.push(text.parse().ok()));
        column.push(None);
        let texts = column.take();
        let texts: Vec<_> = texts.as_string::<i32>().iter().collect();
        assert_eq!(texts[..6], shown.map(Some));
        assert_eq!(texts[6], None);
    }

    #[test]
    fn octets_keep_every_byte() {
        let mut column = Octets::default();
        column.push(Some("Baubau ✓".as_bytes()));
        column.push(Some(b"caf\xe9"));
        let texts = column.take();
        assert_eq!(texts.as_string::<i32>().iter().flatten().collect::<Vec<_>>(), ["Baubau ✓", "café"]);
    }
}
