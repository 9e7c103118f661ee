//! Names and codes of areas, compared with a reference table that the caller has.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};

use crate::field::{Field, Finds, Places, Scalar};
use crate::names::slug;
use crate::outline;
use crate::report::Code;
use crate::roles;
use crate::tidy::Role;

/// Areas of Indonesia by their codes: of Kemendagri, with points (`74.72` is Kota Baubau), and of BPS, digits alone.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Areas {
    names: HashMap<AreaCode, String>,
    /// Codes by level and bare name.
    codes: HashMap<(usize, String), Vec<AreaCode>>,
    /// The same areas by the codes of BPS, which numbers regencies and districts otherwise.
    bps: HashMap<u64, AreaCode>,
}

/// A code of Kemendagri without its points: two digits for a province, four, six and ten for what lies within.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
struct AreaCode(u64);

/// The areas that a code may mean, at most two; none: there is no such area.
type Meant = [Option<AreaCode>; 2];

impl AreaCode {
    fn of(written: &str) -> Option<AreaCode> {
        roles::is_area_code(written).then(|| AreaCode(digits(written)))
    }

    /// 1 province, 2 regency or city, 3 district, 4 village.
    fn level(self) -> usize {
        match self.0 {
            ..100 => 1,
            100..10_000 => 2,
            10_000..1_000_000 => 3,
            _ => 4,
        }
    }

    /// The area of a higher level, or the same, that it lies in.
    fn within(self, level: usize) -> AreaCode {
        const SIZES: [u64; 5] = [1, 100, 10_000, 1_000_000, 10_000_000_000];
        let size = |level: usize| SIZES.get(level).copied().unwrap_or(1);
        AreaCode(self.0 / (size(self.level()) / size(level.min(self.level()))).max(1))
    }

    fn is_related(self, other: AreaCode) -> bool {
        let level = self.level().min(other.level());
        self.within(level) == other.within(level)
    }

    /// Where its neighbours are: the province of a regency, the regency of what is smaller.
    fn home(self) -> AreaCode {
        self.within(if self.level() > 2 { 2 } else { 1 })
    }
}

/// The number that the digits of a short text make.
fn digits(text: &str) -> u64 {
    text.bytes().filter(u8::is_ascii_digit).fold(0, |number, digit| number * 10 + u64::from(digit - b'0'))
}

/// `KEC. LEA LEA`, `Lea-Lea` and `LEALEA` are one name.
fn bare(name: &str) -> String {
    let name = outline::area(name).map_or(name, |(_, _, rest)| rest);
    name.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_uppercase).collect()
}

/// One spelling of the other, or one within the other: `BAUBAU` and `KOTABAUBAU`.
fn alike(given: &str, known: &str) -> bool {
    given == known
        || given.contains(known)
        || known.contains(given)
        || strsim::normalized_damerau_levenshtein(given, known) >= 0.7
}

impl Areas {
    /// Adds an area by its code of Kemendagri (`74.72.04`) and, if it is known, that of BPS. Returns whether these are such
    /// codes; else nothing is added.
    pub fn insert(&mut self, kemendagri: &str, bps: Option<&str>, name: &str) -> bool {
        let is_bps = |code: &str| {
            matches!(code.len(), 2 | 4 | 7 | 10) && code.bytes().all(|digit| digit.is_ascii_digit())
        };
        let Some(code) = AreaCode::of(kemendagri).filter(|_| bps.is_none_or(is_bps)) else { return false };
        if let Some(bps) = bps {
            self.bps.insert(digits(bps), code);
        }
        if self.names.insert(code, name.to_owned()).is_none() {
            self.codes.entry((code.level(), bare(name))).or_default().push(code);
        }
        true
    }

    fn name(&self, code: AreaCode) -> &str {
        self.names.get(&code).map_or("", String::as_str)
    }

    /// What a code may mean. `None`: it is none, or the table does not know the areas around it and cannot say.
    fn meant(&self, written: &str) -> Option<Meant> {
        let known = |code: &AreaCode| self.names.contains_key(code);
        if let Some((above, _)) = written.rsplit_once('.') {
            let found = AreaCode::of(written).filter(known);
            return (found.is_some() || AreaCode::of(above).is_some_and(|above| known(&above)))
                .then_some([found, None]);
        }
        // Six digits are Kemendagri's without their points, seven are of BPS; others may be either.
        let count = written.len();
        if !matches!(count, 4 | 6 | 7 | 10)
            || !written.bytes().all(|digit| digit.is_ascii_digit())
            || (count != 6 && self.bps.is_empty())
        {
            return None;
        }
        let number = digits(written);
        let own = (count != 7).then_some(AreaCode(number));
        let around = own.is_some_and(|code| known(&code.within(code.level() - 1)))
            || self.bps.contains_key(&(number / if count == 4 { 100 } else { 1000 }));
        let meant = [own.filter(known), self.bps.get(&number).copied()];
        (around || meant.iter().any(Option::is_some)).then_some(meant)
    }

    /// Compares all columns of area codes and names with the table.
    pub(crate) fn check(&self, fields: &[Field], places: &[u32], names: &Places, finds: &mut Finds) {
        let mut sheet = Sheet { areas: self, places, names, finds, told: vec![false; places.len()] };
        let mut before: Option<&Field> = None;
        for (at, field) in fields.iter().enumerate() {
            let column = field.at.map_or(at, |at| at as usize);
            match field.role {
                Some(Role::AreaCode) => {
                    sheet.check_codes(field, fields, column);
                    if let Some(before) = before.replace(field) {
                        sheet.check_pair(before, field, column);
                    }
                }
                Some(Role::AreaName | Role::Category) => sheet.check_names(field, column),
                _ => {}
            }
        }
    }

    fn nearest(&self, name: &str, level: usize, home: AreaCode) -> Option<&str> {
        let near = |code: &&AreaCode| code.home() == home;
        let known = self.codes.iter().filter(|((found, _), _)| *found == level);
        let known = known.filter_map(|((_, known), codes)| Some((known, codes.iter().find(near)?)));
        let scored = known.map(|(known, code)| (strsim::normalized_damerau_levenshtein(name, known), code));
        let best = scored.filter(|(score, _)| *score >= 0.6);
        best.max_by(|a, b| a.0.total_cmp(&b.0).then(b.1.cmp(a.1))).map(|(_, code)| self.name(*code))
    }
}

/// Whether some rows do not fit, and no more than those that do.
fn is_slip(rows: usize, fits: impl Fn(usize) -> Option<bool>) -> bool {
    let (mut right, mut wrong) = (0, 0);
    for fits in (0..rows).filter_map(fits) {
        *(if fits { &mut right } else { &mut wrong }) += 1;
    }
    wrong > 0 && wrong <= right
}

/// The table at hand, and what was met in it.
struct Sheet<'a> {
    areas: &'a Areas,
    places: &'a [u32],
    names: &'a Places,
    finds: &'a mut Finds,
    /// Rows whose code was found to belong to another name.
    told: Vec<bool>,
}

impl Sheet<'_> {
    /// Compares codes with the table, and with the names beside them.
    fn check_codes(&mut self, field: &Field, fields: &[Field], column: usize) {
        let Sheet { areas, places, names, ref mut finds, ref mut told } = *self;
        let cell = |line: usize| names.cell(places[line], field.at, &field.label);
        for (line, written) in field.cells.iter().enumerate() {
            if let Some(written) = written.text().filter(|text| areas.meant(text) == Some([None; 2])) {
                finds.add(Code::AreaCodeUnknown, column, || format!("{}: {written}", cell(line)));
            }
        }
        let name_of = |field: &Field| slug(&field.path.join(" "));
        // The name beside a code is called alike: kode_kecamatan, nama_kecamatan.
        let called = name_of(field).replace("kode", "nama").replace("code", "name").replace("kd", "nama");
        let is_name = |other: &&Field| matches!(other.role, Some(Role::AreaName | Role::Category));
        let twin = fields.iter().filter(is_name).find(|other| name_of(other) == called);
        // Or it is the only one of its level: kode, kecamatan.
        let only = [1, 2, 3, 4].map(|level| {
            let is_area = |other: &&Field| other.role == Some(Role::AreaName);
            let mut found =
                fields.iter().filter(is_area).filter(|f| roles::level(&name_of(f)) == Some(level));
            found.next().filter(|_| found.next().is_none())
        });
        // Whether the name of a row is that of its code; and both, to tell of them.
        let compare = |line: usize| {
            let written = field.cells[line].text()?;
            let meant = areas.meant(written)?;
            let first = *meant.iter().flatten().next()?;
            let named = twin.or_else(|| *only.get(first.level() - 1)?)?;
            let given = named.cells[line].text()?;
            let own = bare(given);
            let fits = meant.iter().flatten().any(|code| alike(&own, &bare(areas.name(*code))));
            Some((fits, move || format!("{}: {written} = {}, {given}?", cell(line), areas.name(first))))
        };
        // A name that is not called like the code may be that of another place.
        if is_slip(places.len(), |line| Some(compare(line)?.0)) || twin.is_some() {
            for (line, told) in told.iter_mut().enumerate() {
                if let Some((false, words)) = compare(line) {
                    finds.add(Code::AreaMismatch, column, words);
                    *told = true;
                }
            }
        }
    }

    /// Compares two codes of a row: they mean the same area, or one lies in the other.
    fn check_pair(&mut self, before: &Field, field: &Field, column: usize) {
        let Sheet { areas, places, names, ref mut finds, ref mut told } = *self;
        let compare = |line: usize| {
            let (one, other) = (before.cells[line].text()?, field.cells[line].text()?);
            let (first, second) = (areas.meant(one)?, areas.meant(other)?);
            let pairs =
                || first.iter().flatten().flat_map(|a| second.iter().flatten().map(move |b| (*a, *b)));
            let (a, b) = pairs().next()?;
            let words = move || {
                let cell = names.cell(places[line], field.at, &field.label);
                format!("{cell}: {other} = {}, {one} = {}?", areas.name(b), areas.name(a))
            };
            Some((pairs().any(|(a, b)| a.is_related(b)), words))
        };
        // From where, to where: such codes have nothing to do with each other.
        if is_slip(places.len(), |line| Some(compare(line)?.0)) {
            for line in (0..places.len()).filter(|line| !told[*line]) {
                if let Some((false, words)) = compare(line) {
                    finds.add(Code::AreaMismatch, column, words);
                }
            }
        }
    }

    fn check_names(&mut self, field: &Field, column: usize) {
        let Sheet { areas, places, names, ref mut finds, .. } = *self;
        let level = roles::level(&slug(&field.path.join(" ")));
        // Each name once, with its level: from the word before it, or from the header.
        let mut found: HashMap<&str, (usize, bool)> = HashMap::new();
        for text in field.cells.iter().filter_map(Scalar::text) {
            let own = outline::area(text).map(|(level, ..)| usize::from(level));
            if let Some(level) = own.or(level.filter(|_| field.role == Some(Role::AreaName))) {
                found.entry(text).or_insert_with(|| (level, areas.codes.contains_key(&(level, bare(text)))));
            }
        }
        let known = found.values().filter(|(_, known)| *known).count();
        // A list of other things, or of areas elsewhere.
        if known * 2 < found.len() || known == 0 {
            return;
        }
        // The areas around: names are only proposed from where most of the others are.
        let mut around: HashMap<AreaCode, usize> = HashMap::new();
        for (text, (level, _)) in found.iter().filter(|(_, (_, known))| *known) {
            for code in areas.codes.get(&(*level, bare(text))).into_iter().flatten() {
                *around.entry(code.home()).or_default() += 1;
            }
        }
        let Some((home, _)) =
            around.into_iter().max_by_key(|(code, count)| (*count, std::cmp::Reverse(*code)))
        else {
            return;
        };
        let mut proposals: HashMap<&str, Option<&str>> = HashMap::new();
        for (line, cell) in field.cells.iter().enumerate() {
            let Some(text) = cell.text() else { continue };
            let Some((level, false)) = found.get(text) else { continue };
            // Long lists of unknown names are another list, not many slips.
            if proposals.len() > 200 {
                return;
            }
            let proposal = *proposals.entry(text).or_insert_with(|| areas.nearest(&bare(text), *level, home));
            finds.add(Code::AreaNameUnknown, column, || {
                let proposal = proposal.map(|name| format!(" → {name}?")).unwrap_or_default();
                format!("{}: {text}{proposal}", names.cell(places[line], field.at, &field.label))
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::Kind;

    /// BPS numbers regencies and districts otherwise: its 7401 is Buton.
    const TABLE: &[(&str, &str, &str)] = &[
        ("74", "74", "Sulawesi Tenggara"),
        ("74.01", "7404", "Kabupaten Kolaka"),
        ("74.04", "7401", "Kabupaten Buton"),
        ("74.72", "7472", "Kota Bau Bau"),
        ("74.72.04", "7472020", "Wolio"),
        ("74.72.07", "7472041", "Lea-Lea"),
        ("74.72.08", "7472011", "Batupoaro"),
        ("74.72.04.1001", "7472020001", "Tomba"),
    ];

    fn areas(with_bps: impl Fn(&'static str) -> Option<&'static str>) -> Areas {
        let mut areas = Areas::default();
        assert!(TABLE.iter().all(|(code, bps, name)| areas.insert(code, with_bps(bps), name)));
        areas
    }

    fn field(role: Role, path: &str, at: u32, cells: &[&str]) -> Field {
        let cells = cells.iter().map(|cell| Scalar::Text((*cell).into())).collect();
        Field { at: Some(at), ..Field::made(path, Kind::Text, role, cells) }
    }

    fn check(areas: &Areas, fields: &[Field]) -> Vec<String> {
        let places: Vec<u32> = (2..).take(fields[0].cells.len()).collect();
        let mut finds = Finds::default();
        areas.check(fields, &places, &Places { sheet: None, records: false, texts: false }, &mut finds);
        finds.0.into_values().flat_map(|(cells, _)| cells).collect()
    }

    #[test]
    fn spellings_are_one_name_and_slips_get_a_proposal() {
        let names = ["KEC. LEA LEA", "Kecamatan Wolio", "KEC.BATUPORA", "Dinas Sosial"];
        assert_eq!(
            check(&areas(Some), &[field(Role::Category, "Name", 0, &names)]),
            ["A4: KEC.BATUPORA → Batupoaro?"]
        );
        let names = ["Kabupaten Kolaka", "Kabupaten Buton", "Kota Babau"];
        assert_eq!(
            check(&areas(Some), &[field(Role::AreaName, "Kabupaten/Kota", 0, &names)]),
            ["A4: Kota Babau → Kota Bau Bau?"]
        );
    }

    #[test]
    fn codes_are_unknown_only_where_the_table_knows_their_neighbours() {
        let codes = [
            "74.72.04",
            "74.72.99",
            "32.73.05",
            "7472",
            "7472020",
            "7472990",
            "3273050",
            "747299",
            "7472020001",
            "7472020999",
            "7472041001",
            "74.72.4",
        ];
        let unknown = ["A3: 74.72.99", "A7: 7472990", "A9: 747299", "A11: 7472020999", "A13: 74.72.4"];
        let codes = [field(Role::AreaCode, "kode", 0, &codes)];
        assert_eq!(check(&areas(Some), &codes), unknown);
        // Without the codes of BPS digits may be theirs.
        assert_eq!(check(&areas(|_| None), &codes), ["A3: 74.72.99", "A9: 747299", "A13: 74.72.4"]);
    }

    #[test]
    fn codes_belong_to_the_name_of_their_row() {
        let codes = ["7401", "74.01", "7404", "74.72"];
        let names = ["Buton", "KAB. KOLAKA", "Baubau", "Kota Baubau"];
        let codes = field(Role::AreaCode, "kode_kabupaten", 0, &codes);
        let beside = |name| [codes.clone(), field(Role::AreaName, name, 1, &names)];
        // 7404 is Buton to Kemendagri and Kolaka to BPS.
        for name in ["nama_kabupaten", "Kab/Kota"] {
            assert_eq!(check(&areas(Some), &beside(name)), ["A4: 7404 = Kabupaten Buton, Baubau?"], "{name}");
        }
        assert_eq!(check(&areas(|_| None), &beside("nama_kabupaten")), Vec::<String>::new());
        let elsewhere = field(Role::AreaName, "Kab/Kota", 1, &["Baubau", "Buton", "Baubau", "Kolaka"]);
        assert_eq!(check(&areas(Some), &[codes, elsewhere]), Vec::<String>::new());
    }

    #[test]
    fn two_codes_of_a_row_belong_together() {
        let bps = field(Role::AreaCode, "kode_bps", 0, &["7472020", "7472041", "7472011", "7401"]);
        let own = field(Role::AreaCode, "kode_kemendagri", 1, &["74.72.04", "74.72.07", "74.72.07", "74.04"]);
        let wrong = ["B4: 74.72.07 = Lea-Lea, 7472011 = Batupoaro?"];
        assert_eq!(check(&areas(Some), &[bps.clone(), own]), wrong);
        let above = field(Role::AreaCode, "kode_kota", 1, &["74.72", "74.72", "74.72", "74"]);
        assert_eq!(check(&areas(Some), &[bps.clone(), above]), Vec::<String>::new());
        let to = field(Role::AreaCode, "kode_tujuan", 1, &["74.72.07", "74.72.08", "74.72.04", "74.01"]);
        assert_eq!(check(&areas(Some), &[bps, to]), Vec::<String>::new());
    }

    #[test]
    fn what_is_no_code_is_not_taken() {
        let mut areas = Areas::default();
        for (code, bps) in
            [("7472", None), ("74.7", None), ("", None), ("74.72", Some("74.72")), ("74.72", Some(""))]
        {
            assert!(!areas.insert(code, bps, "Baubau"), "{code} {bps:?}");
        }
        assert_eq!(areas.meant("74.72"), None);
    }
}
