//! Small files that were made to become large: what they say once, their tables would say many times.

use std::io::{Cursor, Write};
use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use benteng_sheets::{Code, Delivery, Limits, Named, Options, read};
use parquet::arrow::ArrowWriter;
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

fn take(name: &str, bytes: impl Into<Vec<u8>>) -> Result<Delivery, Code> {
    let limits = Limits { unpacked: 100_000, cells: 10_000, ..Limits::default() };
    let file = Named { name, bytes: bytes.into().into() };
    read(&file, &Options { limits, ..Options::default() }).map_err(|refusal| refusal.code())
}

#[track_caller]
fn check(name: &str, bytes: impl Into<Vec<u8>>) {
    assert_eq!(take(name, bytes).err(), Some(Code::TooLarge), "{name}");
}

fn ods(tables: &str) -> Vec<u8> {
    let mut writer = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, text) in
        [("mimetype", "application/vnd.oasis.opendocument.spreadsheet"), ("content.xml", tables)]
    {
        writer.start_file(name, SimpleFileOptions::default()).expect("a new entry");
        writer.write_all(text.as_bytes()).expect("memory takes all");
    }
    writer.finish().expect("a whole archive").into_inner()
}

#[test]
fn labels_are_paid_for_wherever_they_are_copied() {
    let (long, many) = ("x".repeat(1_000), |part: &str| part.repeat(200));
    check("down.csv", format!("kecamatan,desa,jiwa\n{long},a,1\n{}", many(",b,2\n")));
    check("heading.csv", format!("desa,jiwa\n{long},\n{}", many("b,2\n")));
    let page = "<html><table><tr><td>desa";
    check("rows.html", format!("{page}<td>jiwa<tr><td rowspan=201>{long}<td>1{}", many("<tr><td>2")));
    check("columns.html", format!("{page}<td colspan=200>{long}<tr><td>a{}", many("<td>2")));
    check("names.json", format!("[[\"{long}\"]{}]", many(",[1]")));
    check("path.json", format!("[{{\"{long}\":{{\"a\":1{}}}}}]", many(",\"a\":1")));
    let places = "<Placemark></Placemark>".repeat(70);
    check("folder.kml", format!("<kml><Folder><name>{long}</name>{places}</Folder></kml>"));
    let cell = format!("<table-cell number-columns-repeated='200'>#{long}!</table-cell>");
    check("error.ods", ods(&format!("<table><table-row>{cell}</table-row></table>")));
}

#[test]
fn what_fills_no_cell_is_paid_for() {
    let row = |n| {
        format!(
            "<table-row><table-cell number-columns-repeated='{n}'/><table-cell>a</table-cell></table-row>"
        )
    };
    let diagonal: String = (1..=80).map(row).collect();
    check("sparse.ods", ods(&format!("<table>{diagonal}</table>").repeat(2)));
    let line = "1,2 ".repeat(11_000);
    check("line.kml", format!("<kml><Placemark><coordinates>{line}</coordinates></Placemark></kml>"));
    let nulls: ArrayRef = Arc::new(Int64Array::new_null(11_000));
    let batch = RecordBatch::try_from_iter([("a", nulls)]).expect("a column");
    let mut writer = ArrowWriter::try_new(Vec::new(), batch.schema(), None).expect("a writer");
    writer.write(&batch).expect("memory takes all");
    check("nulls.parquet", writer.into_inner().expect("a file"));
}

#[test]
fn the_name_of_a_sheet_is_short() {
    let row = |(a, b): (&str, &str)| {
        format!("<table-row><table-cell>{a}</table-cell><table-cell>{b}</table-cell></table-row>")
    };
    let rows = [("desa", "jiwa"), ("Wale", "5"), ("Tomba", "7")].map(row).concat();
    let delivery = take("a.ods", ods(&format!("<table name='{}'>{rows}</table>", "x".repeat(1_000))));
    assert_eq!(delivery.expect("a table").tables[0].sheet, Some("x".repeat(100)));
}

#[test]
fn years_become_rows_as_far_as_the_limit_goes_and_the_rest_is_told() {
    // Each table has 3,000 cells, and 4,000 with its years as rows.
    let rows: String = (0..1_000).map(|n| format!("<tr><td>Wale {n}<td>5<td>7")).collect();
    let table = |year: u32| format!("<table><tr><td>desa<td>{year}<td>{}{rows}</table>", year + 1);
    let page = format!("<html>{}", [2018, 2020, 2022].map(table).concat());
    let delivery = take("a.html", page).expect("three tables");
    let lengths: Vec<usize> = delivery.tables.iter().map(|table| table.rows.num_rows()).collect();
    assert_eq!(lengths, [2_000, 2_000, 1_000]);
    assert_eq!(delivery.report.all().filter(|message| message.code == Code::UnpivotPossible).count(), 1);
}
