//! How much one file may cost, and the account of it while it is read.

use crate::sheet::Value;
use crate::trouble::Trouble;

/// Bounds on one file. What is beyond them is refused with a report, never read in part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Bytes of the file.
    pub bytes: u64,
    /// Bytes after unpacking, and bytes of text in all cells. Half as many may be copies of labels.
    pub unpacked: u64,
    /// Cells of all sheets, with the empty ones between them.
    pub cells: u64,
    /// Sheets, or files in an archive.
    pub sheets: usize,
    /// Columns of a table.
    pub columns: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { bytes: 64 << 20, unpacked: 512 << 20, cells: 8_000_000, sheets: 256, columns: 2_048 }
    }
}

/// What is left of the limits for the file at hand.
#[derive(Debug)]
pub(crate) struct Budget {
    cells: u64,
    text: u64,
    /// Cells of all grids, with the empty ones.
    area: u64,
    /// Bytes of texts that the file says once and its tables many times.
    copies: u64,
    /// Cells and bytes of text of all tables whose periods become rows. Apart from what was read: they take its place.
    long: (u64, u64),
    pub(crate) limits: Limits,
}

impl Budget {
    pub(crate) fn new(limits: Limits) -> Budget {
        Budget {
            cells: limits.cells,
            text: limits.unpacked,
            area: limits.cells,
            copies: limits.unpacked / 2,
            long: (limits.cells, limits.unpacked),
            limits,
        }
    }

    /// Pays for one cell.
    pub(crate) fn cell(&mut self, value: &Value) -> Result<(), Trouble> {
        let text = if let Value::Text(text) | Value::Error(text) = value { text.len() as u64 } else { 0 };
        self.take(1, text)
    }

    /// Pays for many cells at once, with the bytes of their texts.
    pub(crate) fn take(&mut self, cells: u64, text: u64) -> Result<(), Trouble> {
        match (self.cells.checked_sub(cells), self.text.checked_sub(text)) {
            (Some(cells), Some(text)) => {
                (self.cells, self.text) = (cells, text);
                Ok(())
            }
            (Some(_), None) => Err(Trouble::too_large(
                format!("Teks dalam berkas melebihi batas {} MiB.", self.limits.unpacked >> 20),
                format!("The file holds more than the limit of {} MiB of text.", self.limits.unpacked >> 20),
            )),
            (None, _) => Err(Trouble::too_large(
                format!("Isi berkas melebihi batas {} sel.", self.limits.cells),
                format!("The file holds more than the limit of {} cells.", self.limits.cells),
            )),
        }
    }

    /// Pays for the cells of a grid, filled or not.
    pub(crate) fn spread(&mut self, area: u64) -> Result<(), Trouble> {
        self.area = self.area.checked_sub(area).ok_or_else(|| {
            let limit = self.limits.cells;
            Trouble::too_large(
                format!("Isi berkas tersebar di lebih dari {limit} sel."),
                format!("The cells of the file are scattered over an area of more than {limit}."),
            )
        })?;
        Ok(())
    }

    /// Pays for bytes of text that are about to be copied into other rows or columns.
    pub(crate) fn copy(&mut self, bytes: usize) -> Result<(), Trouble> {
        self.copies = self.copies.checked_sub(bytes as u64).ok_or_else(|| {
            Trouble::too_large(
                "Judul atau nama yang panjang berlaku untuk terlalu banyak baris atau kolom.",
                "Long headings or names hold for too many rows or columns.",
            )
        })?;
        Ok(())
    }

    /// Pays for a table whose periods become rows, if that much is left.
    pub(crate) fn lengthen(&mut self, cells: u64, text: u64) -> bool {
        let left = self.long.0.checked_sub(cells).zip(self.long.1.checked_sub(text));
        self.long = left.unwrap_or(self.long);
        left.is_some()
    }

    /// Whether so many cells could still be paid.
    pub(crate) fn allows(&self, cells: u64, text: u64) -> bool {
        cells <= self.limits.cells && text <= self.limits.unpacked
    }

    /// Refuses tables that are too wide.
    pub(crate) fn columns(&self, columns: usize) -> Result<(), Trouble> {
        if columns <= self.limits.columns {
            return Ok(());
        }
        Err(Trouble::too_large(
            format!("Tabel memiliki {columns} kolom; batasnya {}.", self.limits.columns),
            format!("A table has {columns} columns; the limit is {}.", self.limits.columns),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_names_the_limit_that_was_met() {
        for (cells, text, limit) in [(8_000_001, 0, "8000000 cells"), (200, 600 << 20, "512 MiB of text")] {
            let trouble = Budget::new(Limits::default()).take(cells, text).expect_err("is too much");
            assert!(trouble.message().text.en.contains(limit), "{limit}");
        }
    }
}
