//! JSON: a list of records wherever it stands in the document, one record a line, or GeoJSON's places.

use std::cell::Cell;
use std::collections::HashMap;
use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use crate::encoding::decode;
use crate::limits::Budget;
use crate::sheet::{Layout, Sheet, Value};
use crate::trouble::Trouble;
use crate::wkt;

/// Records within records become columns down to this depth; below they stay JSON.
const DEPTH_MAX: usize = 3;
/// Whole numbers beyond this are codes: a 64-bit float cannot hold them.
const WHOLE_MAX: u64 = 1 << 53;

/// A JSON value that keeps the order of its fields.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Node {
    Null,
    Bool(bool),
    Number(f64),
    Text(String),
    List(Vec<Node>),
    Record(Vec<(String, Node)>),
}

impl Node {
    pub(crate) fn get(&self, name: &str) -> Option<&Node> {
        let Node::Record(fields) = self else { return None };
        fields.iter().find(|(key, _)| key == name).map(|(_, node)| node)
    }

    fn is_record(&self) -> bool {
        matches!(self, Node::Record(_))
    }

    /// As JSON again, for what has no column of its own.
    fn shown(&self) -> String {
        let all = |nodes: Vec<String>| nodes.join(",");
        match self {
            Node::Null => "null".into(),
            Node::Bool(value) => value.to_string(),
            Node::Number(number) => number.to_string(),
            Node::Text(text) => serde_json::to_string(text).unwrap_or_default(),
            Node::List(nodes) => format!("[{}]", all(nodes.iter().map(Node::shown).collect())),
            Node::Record(fields) => {
                let shown = |(key, node): &(String, Node)| {
                    format!("{}:{}", serde_json::to_string(key).unwrap_or_default(), node.shown())
                };
                format!("{{{}}}", all(fields.iter().map(shown).collect()))
            }
        }
    }

    fn value(&self) -> Value {
        match self {
            Node::Null => Value::Empty,
            Node::Bool(value) => Value::Bool(*value),
            Node::Number(number) => Value::number(*number),
            Node::Text(text) => Value::text(text),
            Node::List(nodes) if nodes.is_empty() => Value::Empty,
            other => Value::text(&other.shown()),
        }
    }
}

/// Reads one value and counts its parts down, so that `[[],[],…` ends in an error and not in all memory.
#[derive(Clone, Copy)]
struct Counted<'a>(&'a Cell<u64>);

impl<'de> DeserializeSeed<'de> for Counted<'_> {
    type Value = Node;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Node, D::Error> {
        let left = self.0.get().checked_sub(1).ok_or_else(|| D::Error::custom("too many values"))?;
        self.0.set(left);
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Counted<'_> {
    type Value = Node;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E: Error>(self) -> Result<Node, E> {
        Ok(Node::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Node, E> {
        Ok(Node::Bool(value))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Node, E> {
        Ok(if value.unsigned_abs() > WHOLE_MAX {
            Node::Text(value.to_string())
        } else {
            Node::Number(value as f64)
        })
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Node, E> {
        Ok(if value > WHOLE_MAX { Node::Text(value.to_string()) } else { Node::Number(value as f64) })
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Node, E> {
        Ok(Node::Number(value))
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Node, E> {
        Ok(Node::Text(value.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Node, A::Error> {
        let mut nodes = Vec::new();
        while let Some(node) = items.next_element_seed(self)? {
            nodes.push(node);
        }
        Ok(Node::List(nodes))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut items: A) -> Result<Node, A::Error> {
        let mut fields = Vec::new();
        while let Some(key) = items.next_key::<String>()? {
            fields.push((key, items.next_value_seed(self)?));
        }
        Ok(Node::Record(fields))
    }
}

/// Reads a document, or many of them one after another.
pub(crate) fn read(bytes: &[u8], budget: &mut Budget) -> Result<Vec<Sheet>, Trouble> {
    let text = decode(bytes)?.text;
    let left = Cell::new(budget.limits.cells);
    let mut reader = serde_json::Deserializer::from_str(text.trim_start_matches('\u{feff}'));
    let mut nodes = Vec::new();
    while nodes.is_empty() || reader.end().is_err() {
        nodes.push(Counted(&left).deserialize(&mut reader).map_err(Trouble::damaged)?);
    }
    let node = if nodes.len() == 1 { nodes.remove(0) } else { Node::List(nodes) };
    if node.get("type") == Some(&Node::Text("Topology".into())) {
        return Err(Trouble::Foreign("TopoJSON"));
    }
    budget.copy(names_repeated(&node))?;
    let records = records(node).ok_or(Trouble::NoTable)?;
    Ok(vec![sheet(&records, budget)?])
}

/// Bytes of names that [`records`] copies into the rows of a list of lists.
fn names_repeated(node: &Node) -> usize {
    let Node::List(rows) = node else { return 0 };
    let Some((Node::List(names), rows)) = rows.split_first() else { return 0 };
    names.iter().map(|name| name.value().shown().len()).sum::<usize>().saturating_mul(rows.len())
}

/// The records of a document: the longest list of records in it, or columns side by side.
fn records(node: Node) -> Option<Vec<Node>> {
    match node {
        Node::List(nodes) if nodes.iter().any(Node::is_record) => Some(nodes),
        Node::List(rows) => {
            let mut rows = rows.into_iter();
            let Some(Node::List(names)) = rows.next() else { return None };
            let names: Vec<String> = names.into_iter().map(|name| name.value().shown()).collect();
            let record = |row: Node| match row {
                Node::List(cells) => Node::Record(names.iter().cloned().zip(cells).collect()),
                other => other,
            };
            Some(rows.map(record).collect())
        }
        Node::Record(fields) => {
            let length = |node: &Node| match node {
                Node::List(nodes) if nodes.iter().any(Node::is_record) => nodes.len(),
                _ => 0,
            };
            let plain = fields.iter().all(|(_, node)| !node.is_record() && length(node) == 0);
            if plain {
                return Some(vec![Node::Record(fields)]);
            }
            let best = fields.into_iter().map(|(_, node)| node).filter_map(|node| match node {
                Node::Record(_) => records(node),
                Node::List(_) if length(&node) > 0 => records(node),
                _ => None,
            });
            best.max_by_key(Vec::len)
        }
        _ => None,
    }
}

/// Records as a sheet whose first row names the fields; the first record is in row 1.
pub(crate) fn sheet(records: &[Node], budget: &mut Budget) -> Result<Sheet, Trouble> {
    let mut sheet = Sheet { layout: Layout::Records, ..Sheet::default() };
    let mut columns: HashMap<String, u32> = HashMap::new();
    let mut names: Vec<String> = Vec::new();
    for (row, record) in (1_u32..).zip(records) {
        let mut fields = Vec::new();
        if record.get("type") == Some(&Node::Text("Feature".into())) {
            if let Some(id) = record.get("id") {
                fields.push(("id".to_owned(), id.value()));
            }
            if let Some(properties) = record.get("properties") {
                flatten("", properties, 0, &mut fields, budget)?;
            }
            if let Some(geometry) = record.get("geometry") {
                fields.push((
                    "geometri".to_owned(),
                    wkt::of_geojson(geometry).map_or(Value::Empty, Value::Text),
                ));
            }
        } else {
            flatten("", record, 0, &mut fields, budget)?;
        }
        for (name, value) in fields {
            let column = match columns.get(&name) {
                Some(column) => *column,
                None => {
                    budget.columns(names.len() + 1)?;
                    let column = u32::try_from(names.len()).unwrap_or(u32::MAX);
                    names.push(name.clone());
                    columns.insert(name, column);
                    column
                }
            };
            sheet.put(row, column, value, budget)?;
        }
    }
    for (column, name) in (0_u32..).zip(names) {
        let name = if name.is_empty() { Value::Text("nilai".into()) } else { Value::text(&name) };
        sheet.put(0, column, name, budget)?;
    }
    Ok(sheet.in_order())
}

fn flatten(
    path: &str,
    node: &Node,
    depth: usize,
    out: &mut Vec<(String, Value)>,
    budget: &mut Budget,
) -> Result<(), Trouble> {
    match node {
        Node::Record(fields) if depth < DEPTH_MAX => {
            for (key, inner) in fields {
                budget.copy(path.len())?;
                let name = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
                flatten(&name, inner, depth + 1, out, budget)?;
            }
        }
        other => out.push((path.to_owned(), other.value())),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::limits::Limits;

    fn rows(text: &str) -> Vec<String> {
        let sheets = read(text.as_bytes(), &mut Budget::new(Limits::default())).expect("records");
        let shown =
            |cells: &[(u32, Value)]| cells.iter().map(|cell| cell.1.shown()).collect::<Vec<_>>().join("|");
        sheets[0].rows.iter().map(|row| shown(&row.cells)).collect()
    }

    #[test]
    fn records_are_found_wherever_they_stand() {
        for text in [
            r#"[{"nama":"Wolio","jiwa":1},{"nama":"Bungi","jiwa":2}]"#,
            r#"{"success":true,"result":{"fields":[{"id":"nama"}],"records":[{"nama":"Wolio","jiwa":1},{"nama":"Bungi","jiwa":2}]}}"#,
            "{\"nama\":\"Wolio\",\"jiwa\":1}\n{\"nama\":\"Bungi\",\"jiwa\":2}\n",
            r#"[["nama","jiwa"],["Wolio",1],["Bungi",2]]"#,
        ] {
            assert_eq!(rows(text), ["nama|jiwa", "Wolio|1", "Bungi|2"], "{text}");
        }
    }

    #[test]
    fn places_keep_their_geometry() {
        let text = r#"{"type":"FeatureCollection","features":[{"type":"Feature","properties":{"nama":"Wolio","a":{"b":7472010000000000001}},
            "geometry":{"type":"Point","coordinates":[122.5,-5.4]}}]}"#;
        assert_eq!(rows(text), ["nama|a.b|geometri", "Wolio|7472010000000000001|POINT (122.5 -5.4)"]);
    }

    #[test]
    fn many_small_values_end_in_an_error() {
        let text = format!("[{}[]]", "[],".repeat(100));
        let mut budget = Budget::new(Limits { cells: 50, ..Limits::default() });
        assert!(matches!(read(text.as_bytes(), &mut budget), Err(Trouble::Damaged(_))));
        let deep = "[".repeat(100_000);
        assert!(read(deep.as_bytes(), &mut Budget::new(Limits::default())).is_err());
    }

    proptest! {
        #[test]
        fn every_truncation_is_an_answer(end in 0usize..90) {
            let text = r#"{"type":"FeatureCollection","features":[{"type":"Feature","properties":{"a":1},"geometry":null}]}"#;
            let _ = read(&text.as_bytes()[..end.min(text.len())], &mut Budget::new(Limits::default()));
        }
    }
}
