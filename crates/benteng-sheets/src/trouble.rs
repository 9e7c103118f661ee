//! Why a file cannot be read, and the words for it.

use std::fmt::Display;

use crate::report::{Code, Message, Refusal, Report, Severity, Text};

/// What ends the reading of a file.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Trouble {
    Empty,
    NoTable,
    Locked,
    /// Of a kind that is not read: what it is.
    Foreign(&'static str),
    /// Beyond a limit: which, in both languages.
    TooLarge(Text),
    Damaged(String),
}

impl Refusal {
    /// Refuses a file for a limit that the caller keeps; takes which, in Indonesian and English.
    pub fn too_large(file: String, id: &str, en: &str) -> Refusal {
        let messages = vec![Trouble::too_large(id, en).message()];
        Refusal { report: Report { file, messages, ..Report::default() } }
    }
}

impl Trouble {
    pub(crate) fn damaged(why: impl Display) -> Trouble {
        // A library may repeat what it found: a message is no place for megabytes.
        Trouble::Damaged(why.to_string().chars().take(200).collect())
    }

    pub(crate) fn too_large(id: impl Into<String>, en: impl Into<String>) -> Trouble {
        Trouble::TooLarge(Text::new(id, en))
    }

    pub(crate) fn message(self) -> Message {
        let (code, text, action) = match self {
            Trouble::Empty => (
                Code::Empty,
                Text::new("Berkas ini kosong.", "The file is empty."),
                Text::new(
                    "Simpan ulang berkas, lalu kirim lagi.",
                    "Save the file again and send it once more.",
                ),
            ),
            Trouble::NoTable => (
                Code::NoTable,
                Text::new(
                    "Tidak ada tabel berisi data di berkas ini.",
                    "Nothing in the file looks like a table with data.",
                ),
                Text::new(
                    "Pastikan ada satu baris judul kolom dan data di bawahnya.",
                    "Make sure that there is one row of column names with data below it.",
                ),
            ),
            Trouble::Locked => (
                Code::Locked,
                Text::new("Berkas ini terkunci dengan kata sandi.", "The file is locked with a password."),
                Text::new(
                    "Buka berkas, hapus kata sandinya (File > Info > Protect Workbook), simpan, lalu kirim lagi.",
                    "Open it, remove the password (File > Info > Protect Workbook), save it and send it again.",
                ),
            ),
            Trouble::Foreign(what) => (
                Code::Unsupported,
                Text::new(
                    format!("Berkas ini adalah {what}, bukan tabel yang dapat dibaca."),
                    format!("The file is {what}, which is not read as a table."),
                ),
                Text::new(
                    "Kirim data sebagai XLSX, ODS, CSV, GeoJSON, KML atau Parquet.",
                    "Send the data as XLSX, ODS, CSV, GeoJSON, KML or Parquet.",
                ),
            ),
            Trouble::TooLarge(text) => (
                Code::TooLarge,
                text,
                Text::new(
                    "Bagi data menjadi beberapa berkas, atau hapus lembar dan sel yang tidak dipakai.",
                    "Split the data into several files, or remove sheets and cells that are not used.",
                ),
            ),
            Trouble::Damaged(why) => (
                Code::Damaged,
                Text::new(
                    format!("Berkas ini rusak atau terpotong ({why})."),
                    format!("The file is damaged or cut off ({why})."),
                ),
                Text::new(
                    "Buka berkas di aplikasi asalnya, simpan dengan nama baru, lalu kirim lagi.",
                    "Open it in the program that made it, save it under a new name and send it again.",
                ),
            ),
        };
        Message { severity: Severity::Refused, ..Message::check(code, text, action) }
    }
}
