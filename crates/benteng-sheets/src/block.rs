//! Tables on a sheet: where each one is, its titles, its header, its rows, its footnotes.

use std::ops::Range;

use crate::grid::{Grid, Look};
use crate::header;
use crate::limits::Budget;
use crate::sheet::{Layout, Sheet, Value};
use crate::trouble::Trouble;

/// What the header says of one column.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Column {
    /// Column of the sheet.
    pub(crate) at: u32,
    /// From the upper rows of the header to the lower ones.
    pub(crate) path: Vec<String>,
}

/// One row below the header.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Line {
    /// Row of the sheet.
    pub(crate) place: u32,
    /// One for each column.
    pub(crate) cells: Vec<Value>,
    /// Its number or letter, once it was taken from the cells.
    pub(crate) mark: Value,
    /// Whether its one cell is merged across columns.
    pub(crate) wide: bool,
}

impl Line {
    /// Columns that hold something.
    pub(crate) fn filled(&self) -> usize {
        self.cells.iter().filter(|cell| !cell.is_empty()).count()
    }
}

/// One table as it stands on the sheet.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Block {
    pub(crate) titles: Vec<String>,
    pub(crate) notes: Vec<String>,
    pub(crate) columns: Vec<Column>,
    pub(crate) lines: Vec<Line>,
    /// Whether no row named the columns.
    pub(crate) headless: bool,
}

/// A run of rows in a run of columns.
struct Area {
    rows: Range<usize>,
    columns: Range<usize>,
}

struct Draft {
    columns: Range<usize>,
    titles: Vec<String>,
    header: Range<usize>,
    body: Vec<Range<usize>>,
    notes: Vec<String>,
    numeric: bool,
}

/// Finds all tables of a sheet, from the top to the bottom.
pub(crate) fn find(sheet: Sheet, budget: &mut Budget) -> Result<Vec<Block>, Trouble> {
    let layout = sheet.layout;
    let mut grid = Grid::new(sheet, budget)?;
    if grid.cells.is_empty() {
        return Ok(Vec::new());
    }
    if layout == Layout::Records {
        let all = 0..grid.columns.len();
        let (titles, notes) = (Vec::new(), Vec::new());
        let body = std::iter::once(1..grid.cells.len()).collect();
        let draft = Draft { columns: all, titles, header: 0..1, body, notes, numeric: true };
        return Ok(vec![finish(&mut grid, draft, budget)?]);
    }
    let mut drafts: Vec<Draft> = Vec::new();
    let mut loose: Vec<Area> = Vec::new();
    for area in areas(&grid) {
        if is_text(&grid, &area) {
            loose.push(area);
            continue;
        }
        let head = header::find(&grid, area.rows.clone(), &area.columns);
        let numeric = !header::numeric(&grid, area.rows.clone(), &area.columns).is_empty();
        let overlaps = |draft: &&mut Draft| {
            draft.columns.start < area.columns.end && area.columns.start < draft.columns.end
        };
        if let Some(last) = drafts.iter_mut().rev().find(overlaps) {
            let begun = !last.body.iter().all(Range::is_empty);
            // Names and signatures below a table of numbers.
            if begun && last.numeric && !numeric {
                last.notes.extend(loose.drain(..).chain([area]).flat_map(|area| texts(&grid, &area)));
                continue;
            }
            let titled = !loose.is_empty() && !numeric && !last.numeric;
            let repeated = !head.header.is_empty() && begun && same_header(&grid, last, &head.header);
            if repeated || !begun || !(head.certain || titled) {
                last.numeric |= numeric;
                for area in loose.drain(..) {
                    if texts(&grid, &area).iter().all(|text| is_note(text)) {
                        last.notes.extend(texts(&grid, &area));
                    } else {
                        last.body.push(area.rows);
                    }
                }
                last.body.push(if repeated { head.body } else { area.rows });
                last.columns =
                    last.columns.start.min(area.columns.start)..last.columns.end.max(area.columns.end);
                continue;
            }
        }
        let above: Vec<String> = loose.drain(..).flat_map(|area| texts(&grid, &area)).collect();
        let (notes, mut titles): (Vec<String>, Vec<String>) =
            above.into_iter().partition(|text| is_note(text));
        if let Some(last) = drafts.last_mut() {
            last.notes.extend(notes);
        }
        titles.extend(texts(&grid, &Area { rows: head.titles, columns: area.columns.clone() }));
        let (header, body) = (head.header, vec![head.body]);
        drafts.push(Draft { columns: area.columns, titles, header, body, notes: Vec::new(), numeric });
    }
    if let Some(last) = drafts.last_mut() {
        last.notes.extend(loose.iter().flat_map(|area| texts(&grid, area)));
    }
    drafts.into_iter().map(|draft| finish(&mut grid, draft, budget)).collect()
}

/// Cuts a sheet at its blank rows, and where tables stand side by side.
fn areas(grid: &Grid) -> Vec<Area> {
    let mut out = Vec::new();
    for rows in grid.bands(0..grid.cells.len(), &(0..grid.columns.len())) {
        let lanes = lanes(grid, &rows);
        if let [columns] = lanes.as_slice() {
            out.push(Area { rows, columns: columns.clone() });
            continue;
        }
        for columns in lanes {
            let bands = grid.bands(rows.clone(), &columns);
            out.extend(bands.into_iter().map(|rows| Area { rows, columns: columns.clone() }));
        }
    }
    out
}

/// Runs of columns with a blank one between them, where the right one has labels of its own.
fn lanes(grid: &Grid, rows: &Range<usize>) -> Vec<Range<usize>> {
    let all = 0..grid.columns.len();
    let mut used = vec![false; all.len()];
    let mut any = used.clone();
    for row in rows.clone() {
        let filled = grid.filled(row, &all);
        for column in &filled {
            any[*column] = true;
            // A title above both does not join them.
            used[*column] |= filled.len() > 1;
        }
    }
    let used = if used.contains(&true) { used } else { any };
    let mut lanes: Vec<Range<usize>> = Vec::new();
    for column in all.filter(|column| used[*column]) {
        match lanes.last_mut() {
            Some(lane) if lane.end == column && grid.columns[column] - grid.columns[column - 1] == 1 => {
                lane.end = column + 1;
            }
            _ => lanes.push(column..column + 1),
        }
    }
    let labelled = |lane: &Range<usize>| {
        let looks = rows.clone().skip(1).map(|row| Look::of(&grid.cells[row][lane.start]));
        let (mut words, mut others) = (0, 0);
        for look in looks {
            match look {
                Look::Word => words += 1,
                Look::Number | Look::Year => others += 1,
                _ => {}
            }
        }
        let counts = rows.clone().take(4).any(|row| {
            grid.cells[row][lane.start].as_text().is_some_and(|text| text.to_lowercase().starts_with("no"))
        });
        lane.len() > 1 && (words > others || counts)
    };
    let mut joined: Vec<Range<usize>> = Vec::new();
    for lane in lanes {
        match joined.last_mut() {
            Some(last) if !(labelled(&lane) && labelled(last)) => last.end = lane.end,
            _ => joined.push(lane),
        }
    }
    joined
}

/// Titles and notes: never two cells in a row, and no column of numbers.
fn is_text(grid: &Grid, area: &Area) -> bool {
    let mut numbers = 0;
    for row in area.rows.clone() {
        let filled = grid.filled(row, &area.columns);
        match filled.as_slice() {
            [] => {}
            [only] => numbers += usize::from(Look::of(&grid.cells[row][*only]) == Look::Number),
            // Kecamatan: Wolio
            _ if header::is_pair(grid, row, &filled) => {}
            _ => return false,
        }
    }
    numbers < 2 || numbers * 2 < area.rows.len()
}

fn texts(grid: &Grid, area: &Area) -> Vec<String> {
    let line = |row: usize| {
        let shown = grid.filled(row, &area.columns).into_iter().map(|column| grid.cells[row][column].shown());
        shown.collect::<Vec<_>>().join(" ")
    };
    area.rows.clone().map(line).filter(|text| !text.is_empty()).collect()
}

fn same_header(grid: &Grid, last: &Draft, header: &Range<usize>) -> bool {
    last.header.len() == header.len()
        && last.header.clone().zip(header.clone()).all(|(old, new)| grid.cells[old] == grid.cells[new])
}

/// Whether a text below or between tables speaks about them instead of naming the next one.
pub(crate) fn is_note(text: &str) -> bool {
    const STARTS: &[&str] = &[
        "sumber",
        "source",
        "catatan",
        "note",
        "keterangan",
        "ket.",
        "ket:",
        "ket :",
        "*",
        "url",
        "http",
        "diolah",
        "access time",
        "diakses",
        "data diolah",
        "nb",
        "r)",
        "x)",
        "1)",
        "2)",
        "¹",
        "²",
    ];
    let text = text.trim_start().to_lowercase();
    STARTS.iter().any(|start| text.starts_with(start)) || text.contains("://")
}

/// Takes the cells of a table out of the grid.
fn finish(grid: &mut Grid, draft: Draft, budget: &mut Budget) -> Result<Block, Trouble> {
    let Draft { columns, titles, header, body, mut notes, .. } = draft;
    let paths = header::paths(grid, &header, &columns, budget)?;
    let mut lines = Vec::new();
    for row in body.into_iter().flatten() {
        let only = grid.filled(row, &columns);
        let wide = match only.as_slice() {
            [only] => grid.span_at(row, *only).is_some_and(|span| span.right > span.left),
            _ => false,
        };
        // A label that spans rows holds for all of them; a number would be counted several times.
        let from = grid.spans.partition_point(|span| span.top < row);
        let down = grid.spans[from..].iter().take_while(|span| span.top == row);
        let down = down.filter(|span| span.bottom > row && columns.contains(&span.left)).take(columns.len());
        let down: Vec<_> = down.map(|span| (span.bottom.min(row + 1000), span.left)).collect();
        for (bottom, column) in down {
            let value = grid.cells[row][column].clone();
            for below in grid.cells.iter_mut().take(bottom + 1).skip(row + 1) {
                if let Value::Text(text) = &value
                    && below[column].is_empty()
                {
                    budget.copy(text.len())?;
                    below[column] = value.clone();
                }
            }
        }
        let cells: Vec<Value> = grid.cells[row][columns.clone()].iter_mut().map(std::mem::take).collect();
        lines.push(Line { place: grid.places[row], cells, mark: Value::Empty, wide });
    }
    lines.retain(|line| line.filled() > 0);
    // Footnotes that follow the last row at once.
    notes.reverse();
    while let Some(last) = lines.last().filter(|_| lines.len() > 1) {
        let Some(text) = last.cells.iter().find_map(Value::as_text) else { break };
        let alone = last.filled() == 1 && (last.wide || last.cells[0].is_empty());
        let numbers = last.cells.iter().any(|cell| Look::of(cell) == Look::Number);
        if !(alone || (is_note(text) && last.filled() <= 3 && !numbers)) {
            break;
        }
        let words: Vec<String> =
            last.cells.iter().map(Value::shown).filter(|text| !text.is_empty()).collect();
        notes.push(words.join(" "));
        lines.pop();
    }
    notes.reverse();
    let headless = header.is_empty();
    let at: Vec<u32> = grid.columns[columns].to_vec();
    let kept: Vec<bool> = (0..at.len())
        .map(|c| !paths[c].is_empty() || lines.iter().any(|line| !line.cells[c].is_empty()))
        .collect();
    let mut of = kept.iter();
    let columns = at.into_iter().zip(paths).map(|(at, path)| Column { at, path });
    let columns = columns.filter(|_| of.next().copied().unwrap_or(false)).collect();
    for line in &mut lines {
        let mut of = kept.iter();
        line.cells.retain(|_| of.next().copied().unwrap_or(false));
    }
    Ok(Block { titles, notes, columns, lines, headless })
}
