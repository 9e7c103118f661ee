//! Files as agencies make them: from the bytes of one file to tidy tables and a report for people.
//!
//! Down: [`read()`] -> `format` (what the bytes are) -> a reader (`delimited`, `excel`, …) -> `sheet` (cells as they
//! stand) -> `block` (each table with its header) -> `assemble` -> [`Tidy`].
//! Within `assemble`: `survey` (one type for a column) -> `outline` (totals and headings) -> `field` (values) ->
//! `areas`, `checks` (doubts) -> `unpivot` (years become rows).
//! Back: [`Delivery`] or [`Refusal`], both with a [`Report`] in Indonesian and English.
//!
//! Pure: no clock, no files, no randomness; cells are bounded by [`Limits`], the memory of libraries is not (decision 0042).
//! Not here: where tables are stored, who may send them, what is published.

mod archive; // ZIP: what is in it, and no bombs
mod areas; // names and codes against a reference table
mod assemble; // one table, step by step
mod block; // tables on a sheet
mod checks; // what a person should look at
mod columnar; // Parquet
mod date; // 17 Agustus 2025
mod delimited; // CSV
mod encoding; // bytes to text
mod excel; // XLSX, XLSB, XLS
mod excel_xml; // Excel's XML of 2003
mod field; // one column with its values
mod format; // what a file is
mod grid; // a sheet without blanks
mod header; // where a table begins
mod heads; // what the header says
mod hidden; // rows that a workbook hides
mod html; // web pages named .xls
mod json; // JSON, GeoJSON
mod kml; // KML, KMZ
mod limits; // what a file may cost
mod names; // names for SQL
mod number; // 1.234,56
mod opendocument; // ODS
mod outline; // totals, headings
mod periods; // years and months in headers
mod read; // the way of a file
mod report; // messages for people and programs
mod roles; // year, area, unit, measure
mod shape; // the last delivery
mod sheet; // cells as every reader gives them
mod sums; // which rows add up others
mod survey; // the type of a column
pub mod thrift; // Parquet footers, before they are decoded
mod tidy; // the tables that come out
mod trouble; // why a file is refused
mod units; // (Ha), (Juta Rp.)
mod unpivot; // years as columns
pub mod width; // what a type takes in each row
mod wkt; // geometries as text
mod words; // what is said about cells
mod xml; // texts and attributes

pub use areas::Areas;
pub use format::Format;
pub use limits::Limits;
pub use read::{Delivery, Named, Options, read};
pub use report::{Code, Message, Refusal, Report, Severity, TableReport, Text};
pub use shape::Shape;
pub use tidy::{Aside, Column, Kind, Role, Tidy};
pub use unpivot::Unpivot;
