//! Places of Google Earth (KML, KMZ), read as a stream: one row for each `Placemark`.
//!
//! Not through the kml crate: it calls itself for every folder and unknown element, so a file of nested folders
//! ends the process. Source: OGC 12-007r2, 9 (features) and 10 (geometries).

use quick_xml::Reader;
use quick_xml::events::Event;

use crate::encoding::decode;
use crate::json::{self, Node};
use crate::limits::Budget;
use crate::sheet::Sheet;
use crate::trouble::Trouble;
use crate::xml::{add_text, attribute};

/// The place that is being read.
#[derive(Default)]
struct Place {
    fields: Vec<(String, Node)>,
    parts: Vec<Node>,
    /// Outer and inner rings of the polygon at hand.
    rings: Vec<Node>,
    field: Option<String>,
}

/// Reads every place of a KML document.
pub(crate) fn read(bytes: &[u8], budget: &mut Budget) -> Result<Vec<Sheet>, Trouble> {
    let text = decode(bytes)?.text;
    let mut reader = Reader::from_str(&text);
    let (mut records, mut folders): (Vec<Node>, Vec<String>) = (Vec::new(), Vec::new());
    let mut place: Option<Place> = None;
    let mut words = String::new();
    // Elements and numbers are kept until the end, at many times their length.
    let mut parts = Budget::new(budget.limits);
    loop {
        let event = reader.read_event().map_err(Trouble::damaged)?;
        match &event {
            Event::Eof => break,
            Event::Start(element) => {
                parts.take(1, 0)?;
                words.clear();
                match element.local_name().into_inner() {
                    "Placemark" => place = Some(Place::default()),
                    "Folder" => folders.push(String::new()),
                    "Polygon" => {
                        if let Some(place) = &mut place {
                            place.rings.clear();
                        }
                    }
                    "Data" | "SimpleData" => {
                        if let Some(place) = &mut place {
                            place.field = attribute(element, "name");
                        }
                    }
                    _ => {}
                }
            }
            Event::End(element) => {
                let name = element.local_name().into_inner();
                match (name, &mut place) {
                    ("Placemark", _) => {
                        if let Some(done) = place.take() {
                            budget.take(1, 0)?;
                            let folder = folders.iter().rfind(|name| !name.is_empty());
                            budget.copy(folder.map_or(0, String::len))?;
                            records.push(record(done, folder));
                        }
                    }
                    ("Folder", _) => {
                        folders.pop();
                    }
                    ("name", None) => {
                        if let Some(folder) = folders.last_mut().filter(|folder| folder.is_empty()) {
                            folder.push_str(words.trim());
                        }
                    }
                    ("name" | "description" | "address", Some(place)) => {
                        let label = match name {
                            "name" => "nama",
                            "address" => "alamat",
                            _ => "keterangan",
                        };
                        place.fields.push((label.into(), Node::Text(words.trim().into())));
                    }
                    ("value" | "SimpleData", Some(place)) => {
                        if let Some(field) = place.field.take() {
                            place.fields.push((field, Node::Text(words.trim().into())));
                        }
                    }
                    ("coordinates", Some(place)) => {
                        parts.take(words.matches(',').count() as u64, 0)?;
                        place.rings.push(positions(&words));
                    }
                    ("Point" | "LineString" | "LinearRing" | "Polygon", Some(place)) => place.close(name),
                    _ => {}
                }
                words.clear();
            }
            text => add_text(&mut words, text),
        }
    }
    Ok(vec![json::sheet(&records, budget)?])
}

impl Place {
    fn close(&mut self, kind: &str) {
        let part = match kind {
            // A ring belongs to its polygon, which ends later.
            "LinearRing" => return,
            "Polygon" => Node::List(std::mem::take(&mut self.rings)),
            "Point" => match self.rings.pop() {
                Some(Node::List(mut positions)) if !positions.is_empty() => positions.remove(0),
                _ => return,
            },
            _ => match self.rings.pop() {
                Some(line) => line,
                None => return,
            },
        };
        let fields = vec![("type".into(), Node::Text(kind.into())), ("coordinates".into(), part)];
        self.parts.push(Node::Record(fields));
    }
}

/// A place in the form of a GeoJSON feature.
fn record(mut place: Place, folder: Option<&String>) -> Node {
    if let Some(folder) = folder {
        place.fields.push(("folder".into(), Node::Text(folder.clone())));
    }
    let geometry = match place.parts.len() {
        0 => Node::Null,
        1 => place.parts.remove(0),
        _ => Node::Record(vec![
            ("type".into(), Node::Text("GeometryCollection".into())),
            ("geometries".into(), Node::List(place.parts)),
        ]),
    };
    Node::Record(vec![
        ("type".into(), Node::Text("Feature".into())),
        ("properties".into(), Node::Record(place.fields)),
        ("geometry".into(), geometry),
    ])
}

/// `122.5,-5.4,0 122.6,-5.5,0` as lists of numbers.
fn positions(text: &str) -> Node {
    let position = |part: &str| {
        let numbers: Result<Vec<f64>, _> = part.split(',').map(|number| number.trim().parse()).collect();
        numbers.ok().filter(|numbers| numbers.len() >= 2)
    };
    let found = text.split_whitespace().filter_map(position);
    Node::List(found.map(|numbers| Node::List(numbers.into_iter().map(Node::Number).collect())).collect())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::limits::Limits;

    const PLACES: &str = "<kml><Document><name>Kota</name><Folder><name>Kantor</name>\
        <Placemark><name>Dinas &amp; UPT</name><ExtendedData><Data name='telp'><value>0402</value></Data></ExtendedData>\
        <Point><coordinates> 122.5,-5.4,0 </coordinates></Point></Placemark>\
        <Placemark><name>Batas</name><Polygon><outerBoundaryIs><LinearRing><coordinates>1,2 3,4 1,2</coordinates></LinearRing>\
        </outerBoundaryIs></Polygon></Placemark></Folder></Document></kml>";

    #[test]
    fn each_place_is_a_row_with_its_fields_and_geometry() {
        let sheets = read(PLACES.as_bytes(), &mut Budget::new(Limits::default())).expect("places");
        let shown = |cells: &[(u32, crate::sheet::Value)]| {
            cells.iter().map(|cell| cell.1.shown()).collect::<Vec<_>>().join("|")
        };
        let rows: Vec<String> = sheets[0].rows.iter().map(|row| shown(&row.cells)).collect();
        assert_eq!(
            rows,
            [
                "nama|telp|folder|geometri",
                "Dinas & UPT|0402|Kantor|POINT (122.5 -5.4)",
                "Batas|Kantor|POLYGON ((1 2, 3 4, 1 2))"
            ]
        );
    }

    #[test]
    fn deep_folders_are_no_danger() {
        let deep = "<Folder>".repeat(200_000);
        let _ = read(deep.as_bytes(), &mut Budget::new(Limits::default()));
    }

    proptest! {
        #[test]
        fn every_truncation_is_an_answer(end in 0usize..PLACES.len()) {
            let _ = read(&PLACES.as_bytes()[..end], &mut Budget::new(Limits::default()));
        }
    }
}
