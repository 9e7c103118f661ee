//! Web pages with tables, which many offices save as `.xls`.
//!
//! Pages with fixed headers keep one table in four pieces, side by side in an outer table: corner, labels, years,
//! numbers. Pieces in one row of an outer table whose heights agree are put together again.

use html5gum::{DefaultEmitter, StartTag, Token, Tokenizer};

use crate::encoding::decode;
use crate::limits::Budget;
use crate::sheet::{Merge, Sheet, Value};
use crate::trouble::Trouble;

/// Tables within tables beyond this depth are read as text of the innermost.
const DEPTH_MAX: usize = 16;
/// Spans larger than this are slips.
const SPAN_MAX: u32 = 512;
/// Beyond this column a cell pushes none of later rows aside: each column costs memory, and time in every row.
const WIDTH_MAX: usize = 4096;

#[derive(Default)]
struct Cell {
    text: String,
    down: u32,
    across: u32,
    tables: Vec<Table>,
}

#[derive(Default)]
struct Table {
    rows: Vec<Vec<Cell>>,
    /// Whether a cell is open: the last one of the last row.
    in_cell: bool,
}

/// Cells placed on a grid; rows and columns from 0.
#[derive(Default)]
struct Piece {
    height: u32,
    width: u32,
    cells: Vec<(u32, u32, Cell)>,
}

/// Reads all tables of a page onto one sheet, with a blank row between them.
pub(crate) fn read(bytes: &[u8], budget: &mut Budget) -> Result<Vec<Sheet>, Trouble> {
    let decoded = decode(bytes)?;
    let mut sheet = Sheet::default();
    let mut top = 1_u32;
    for piece in tables(&decoded.text).into_iter().flat_map(pieces) {
        for (row, column, cell) in piece.cells {
            let row = row.saturating_add(top);
            if cell.down > 1 || cell.across > 1 {
                let (bottom, right) =
                    (row.saturating_add(cell.down - 1), column.saturating_add(cell.across - 1));
                sheet.merges.push(Merge { top: row, left: column, bottom, right });
            }
            // Browsers show any run of blanks as one.
            let words = cell.text.split_whitespace().collect::<Vec<_>>().join(" ");
            sheet.put(row, column, Value::text(&words), budget)?;
        }
        top = top.saturating_add(piece.height).saturating_add(1);
    }
    Ok(vec![sheet.in_order()])
}

/// Every outermost table, and headings outside of them as tables of one cell: they are titles.
fn tables(text: &str) -> Vec<Table> {
    let mut emitter = DefaultEmitter::default();
    emitter.naively_switch_states(true);
    let (mut done, mut open): (Vec<Table>, Vec<Table>) = (Vec::new(), Vec::new());
    let mut heading: Option<String> = None;
    let mut unseen = false;
    for Ok(token) in Tokenizer::new_with_emitter(text, emitter) {
        match token {
            Token::StartTag(tag) => match tag.name.as_slice() {
                b"table" if open.len() < DEPTH_MAX => open.push(Table::default()),
                b"tr" => {
                    if let Some(table) = open.last_mut() {
                        table.rows.push(Vec::new());
                        table.in_cell = false;
                    }
                }
                b"td" | b"th" => {
                    if let Some(table) = open.last_mut() {
                        if table.rows.is_empty() {
                            table.rows.push(Vec::new());
                        }
                        let (down, across) = (span(&tag, b"rowspan"), span(&tag, b"colspan"));
                        if let Some(row) = table.rows.last_mut() {
                            row.push(Cell { down, across, ..Cell::default() });
                        }
                        table.in_cell = true;
                    }
                }
                b"h1" | b"h2" | b"h3" | b"h4" | b"caption" => heading = Some(String::new()),
                b"script" | b"style" | b"title" => unseen = !tag.self_closing,
                b"br" | b"p" | b"div" | b"li" => add(&mut open, " "),
                _ => {}
            },
            Token::EndTag(tag) => match tag.name.as_slice() {
                b"table" => {
                    if let Some(table) = open.pop() {
                        close(table, &mut open, &mut done);
                    }
                }
                b"td" | b"th" | b"tr" => {
                    if let Some(table) = open.last_mut() {
                        table.in_cell = false;
                    }
                }
                b"h1" | b"h2" | b"h3" | b"h4" | b"caption" => {
                    if let Some(text) = heading.take() {
                        let cell = Cell { text, down: 1, across: 1, tables: Vec::new() };
                        done.push(Table { rows: vec![vec![cell]], in_cell: false });
                    }
                }
                b"script" | b"style" | b"title" => unseen = false,
                _ => {}
            },
            Token::String(text) if !unseen => {
                let text = String::from_utf8_lossy(&text);
                match &mut heading {
                    Some(heading) if !open.last().is_some_and(|table| table.in_cell) => {
                        heading.push_str(&text);
                    }
                    _ => add(&mut open, &text),
                }
            }
            _ => {}
        }
    }
    // A page that was cut off still has its tables.
    while let Some(table) = open.pop() {
        close(table, &mut open, &mut done);
    }
    done
}

fn span(tag: &StartTag<()>, name: &[u8]) -> u32 {
    let written = tag.attributes.iter().find(|(key, _)| key.as_slice() == name);
    let number = written.and_then(|(_, value)| std::str::from_utf8(value).ok()?.trim().parse().ok());
    number.unwrap_or(1).clamp(1, SPAN_MAX)
}

fn add(open: &mut [Table], text: &str) {
    let table = open.last_mut().filter(|table| table.in_cell);
    if let Some(cell) = table.and_then(|table| table.rows.last_mut()).and_then(|row| row.last_mut()) {
        cell.text.push_str(text);
    }
}

fn close(table: Table, open: &mut [Table], done: &mut Vec<Table>) {
    let parent = open.last_mut().filter(|parent| parent.in_cell);
    match parent.and_then(|parent| parent.rows.last_mut()).and_then(|row| row.last_mut()) {
        Some(cell) => cell.tables.push(table),
        None => done.push(table),
    }
}

/// A table on its grid; an outer table that only lays others out becomes these.
fn pieces(table: Table) -> Vec<Piece> {
    let lays_out =
        table.rows.iter().flatten().any(|cell| cell.tables.iter().any(|inner| !inner.rows.is_empty()));
    if !lays_out {
        return vec![placed(table)];
    }
    let mut out = Vec::new();
    for row in table.rows {
        let mut beside: Vec<Vec<Piece>> = Vec::new();
        for cell in row {
            if cell.tables.is_empty() {
                let words = !cell.text.trim().is_empty();
                beside.extend(words.then(|| vec![placed(Table { rows: vec![vec![cell]], in_cell: false })]));
            } else {
                beside.push(cell.tables.into_iter().flat_map(pieces).collect());
            }
        }
        let last = |stack: &Vec<Piece>| stack.last().map_or(0, |piece| piece.height);
        let belong = beside.len() > 1
            && beside.iter().all(|stack| stack.len() == beside[0].len() && last(stack) == last(&beside[0]));
        if belong {
            out.push(joined(beside));
        } else {
            out.extend(beside.into_iter().flatten());
        }
    }
    out
}

/// Puts stacks of pieces side by side; their lower edges meet.
fn joined(beside: Vec<Vec<Piece>>) -> Piece {
    let height_of =
        |stack: &Vec<Piece>| stack.iter().fold(0_u32, |sum, piece| sum.saturating_add(piece.height));
    let height = beside.iter().map(height_of).max().unwrap_or(0);
    let mut out = Piece { height, ..Piece::default() };
    for stack in beside {
        let mut top = height - height_of(&stack);
        let width = stack.iter().map(|piece| piece.width).max().unwrap_or(0);
        for piece in stack {
            let placed = piece.cells.into_iter();
            let (left, above) = (out.width, top);
            out.cells.extend(
                placed.map(|(row, column, cell)| {
                    (row.saturating_add(above), column.saturating_add(left), cell)
                }),
            );
            top = top.saturating_add(piece.height);
        }
        out.width = out.width.saturating_add(width);
    }
    out
}

/// Finds the place of each cell: those that span rows push the later ones aside.
fn placed(table: Table) -> Piece {
    let mut piece = Piece::default();
    // For each column, the first row that is free.
    let mut free: Vec<u32> = Vec::new();
    for (row, cells) in (0_u32..).zip(table.rows) {
        let mut column = 0_usize;
        for cell in cells {
            while free.get(column).is_some_and(|until| *until > row) {
                column += 1;
            }
            let end = column + cell.across as usize;
            if end <= WIDTH_MAX {
                free.resize(end.max(free.len()), 0);
                free[column..end].fill(row.saturating_add(cell.down));
            }
            piece.width = piece.width.max(u32::try_from(end).unwrap_or(u32::MAX));
            piece.height = piece.height.max(row.saturating_add(cell.down));
            piece.cells.push((row, u32::try_from(column).unwrap_or(u32::MAX), cell));
            column = end;
        }
        piece.height = piece.height.max(row + 1);
    }
    piece
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::limits::Limits;

    fn rows(text: &str) -> Vec<String> {
        let sheets = read(text.as_bytes(), &mut Budget::new(Limits::default())).expect("a page");
        let shown = |cells: &[(u32, Value)]| {
            cells
                .iter()
                .map(|(column, value)| format!("{column}={}", value.shown()))
                .collect::<Vec<_>>()
                .join(" ")
        };
        sheets[0].rows.iter().map(|row| format!("{}: {}", row.number, shown(&row.cells))).collect()
    }

    #[test]
    fn four_pieces_side_by_side_are_one_table() {
        let page = "<table><table><tr><td>\
            <table><tr><th rowspan=2>Wilayah</th></tr></table><table><tr><td>Wolio</td></tr><tr><td>Bungi</td></tr></table>\
            </td><td><table><tr><th colspan=2>Jiwa</th></tr><tr><th>2022</th><th>2023</th></tr></table>\
            <table><tr><td>1</td><td>2</td></tr><tr><td>3</td><td>4</td></tr></table></td></tr></table></table>";
        assert_eq!(
            rows(page),
            ["1: 0=Wilayah 1=Jiwa", "2: 1=2022 2=2023", "3: 0=Wolio 1=1 2=2", "4: 0=Bungi 1=3 2=4"]
        );
    }

    #[test]
    fn soup_is_read_as_a_browser_would() {
        let page =
            "<h2>Judul</h2><table><tr><td>a<td>b&amp;c<tr><td>1<br>2<td>3<script>var x='<td>';</script>";
        assert_eq!(rows(page), ["1: 0=Judul", "3: 0=a 1=b&c", "4: 0=1 2 1=3"]);
    }

    #[test]
    fn spans_are_not_followed_without_end() {
        let page = format!("<table><tr>{}<tr><td>a", "<td rowspan=2 colspan=512>".repeat(100));
        assert_eq!(rows(&page), ["2: 4096=a"]);
    }

    proptest! {
        #[test]
        fn garbage_never_panics(parts in prop::collection::vec(0usize..12, 0..60)) {
            let words = ["<table>", "</table>", "<tr>", "<td rowspan=9>", "</td>", "<th colspan=999999999>", "x", "<!--", "-->", "&#x110000;", "<h1>", "</h1>"];
            let page: String = parts.iter().map(|part| words[*part]).collect();
            let _ = read(page.as_bytes(), &mut Budget::new(Limits::default()));
        }
    }
}
