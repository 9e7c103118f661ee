//! Where a file has a field: by its id, or, in a file that was registered as it is and has no ids, by what the table says
//! of its name. Source: Iceberg specification, "Column Projection" and "Name Mapping Serialization".

use std::collections::HashMap;
use std::sync::Arc;

use arrow::datatypes::Fields;
use iceberg::spec::{MappedField, NameMapping, TableMetadata, TableProperties};

use crate::tables::types::field_id;
use crate::{Error, Result};

/// A table's name mapping: ids by name, for each field that has fields within; `None` for the table itself.
#[derive(Clone, Debug, Default)]
pub(crate) struct Mapping(Arc<HashMap<Option<i32>, HashMap<String, i32>>>);

/// The columns of a file, or the fields within one of them.
pub(crate) struct Places<'a> {
    by_id: HashMap<i32, usize>,
    /// Those that nothing gives an id.
    by_name: HashMap<&'a str, usize>,
    has_ids: bool,
}

/// Whether a file gives these fields ids of its own.
pub(super) fn has_ids(stored: &Fields) -> bool {
    stored.iter().any(|field| field_id(field).is_some())
}

impl Mapping {
    /// Empty if the table has none. Errors: `BadMetadata`.
    pub(crate) fn of(metadata: &TableMetadata) -> Result<Mapping> {
        let property = TableProperties::PROPERTY_DEFAULT_NAME_MAPPING;
        let Some(text) = metadata.properties().get(property) else { return Ok(Mapping::default()) };
        let mapping: NameMapping = serde_json::from_str(text)
            .map_err(|e| Error::BadMetadata(format!("property {property}: {e}")))?;
        let mut ids: HashMap<_, HashMap<_, _>> = HashMap::new();
        let mut left: Vec<(Option<i32>, &MappedField)> =
            mapping.fields().iter().map(|field| (None, field)).collect();
        while let Some((within, field)) = left.pop() {
            let Some(id) = field.field_id() else { continue };
            ids.entry(within).or_default().extend(field.names().iter().map(|name| (name.clone(), id)));
            left.extend(field.fields().iter().map(|inner| (Some(id), &**inner)));
        }
        Ok(Mapping(Arc::new(ids)))
    }

    /// `within`: the id of the field that has `stored`; `None` for the columns of a file.
    pub(crate) fn places<'a>(&self, stored: &'a Fields, within: Option<i32>) -> Places<'a> {
        let mut places = Places { by_id: HashMap::new(), by_name: HashMap::new(), has_ids: has_ids(stored) };
        let mapped = self.0.get(&within).filter(|_| !places.has_ids);
        for (at, field) in stored.iter().enumerate() {
            match field_id(field).or_else(|| mapped?.get(field.name()).copied()) {
                Some(id) => places.by_id.insert(id, at),
                None => places.by_name.insert(field.name(), at),
            };
        }
        places
    }
}

impl Places<'_> {
    /// The place of a field of the table. Where ids are lacking, its name is all there is.
    pub(crate) fn of(&self, id: Option<i32>, name: &str) -> Option<usize> {
        let named = || self.by_name.get(name).filter(|_| !self.has_ids || id.is_none());
        id.and_then(|id| self.by_id.get(&id)).or_else(named).copied()
    }
}
