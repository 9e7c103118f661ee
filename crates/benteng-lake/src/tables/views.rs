//! Iceberg views: queries with names, kept as tables keep their metadata. Their names are those of tables too.

use std::collections::HashMap;

use benteng_identity::Action;
use benteng_meta::{Head, LakeRejection, RelationKind, RelationRow, query};
use iceberg::ViewUpdate;
use iceberg::spec::{
    Schema, ViewFormatVersion, ViewMetadata, ViewMetadataBuilder, ViewRepresentation, ViewVersion,
};

use super::Tables;
use super::cache::gather;
use super::catalog::{Catalog, called};
use super::paths::weigh_paths;
use crate::{Error, Result, Viewer};

/// What this site's own SQL is called beside that of others.
pub(crate) const DIALECT: &str = "benteng";
/// The longest metadata file of a view that is read.
const FILE_MAX: u64 = 16 << 20;

/// A view to be created.
#[derive(Debug)]
pub struct NewView {
    /// Namespace, levels joined by U+001F.
    pub namespace: String,
    /// Name.
    pub name: String,
    /// Columns.
    pub schema: Schema,
    /// The query, in one dialect or several.
    pub version: ViewVersion,
    /// Properties.
    pub properties: HashMap<String, String>,
    /// URI of its own folder; `None`: the site chooses one.
    pub location: Option<String>,
}

/// A view as one statement sees it.
#[derive(Clone, Debug)]
pub struct View {
    /// Its namespace, levels joined by U+001F.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// Its row in the site's state.
    pub row: RelationRow,
    /// Its Iceberg metadata.
    pub metadata: ViewMetadata,
}

impl View {
    /// URI of its current metadata file.
    pub fn metadata_location(&self) -> String {
        format!("s3://{}/{}", self.row.bucket, self.row.metadata)
    }

    /// Its query as this site reads it; `None`: it was written for other engines only.
    pub(crate) fn own_definition(&self) -> Option<&str> {
        let all = self.metadata.current_version().representations();
        let own = |ViewRepresentation::Sql(sql): &ViewRepresentation| sql.dialect == DIALECT;
        all.iter().find(|one| own(one)).map(|ViewRepresentation::Sql(sql)| sql.sql.as_str())
    }

    /// Its query, in the first dialect that it has.
    pub fn definition(&self) -> Option<&str> {
        let ViewRepresentation::Sql(sql) = self.metadata.current_version().representations().iter().next()?;
        Some(&sql.sql)
    }
}

impl Catalog {
    /// A view with its metadata. Errors: `Catalog(NoSuchRelation)`, `BadMetadata`.
    pub async fn view(&self, namespace: &str, name: &str) -> Result<View> {
        let row = self.relation(namespace, name)?.filter(|row| row.kind == RelationKind::View);
        let row = row.ok_or_else(|| LakeRejection::NoSuchRelation(called(namespace, name)))?;
        let file = self.file(&row.bucket, &row.metadata)?;
        if file.size() > FILE_MAX {
            return Err(Error::BadMetadata(format!("the metadata of a view has {} bytes", file.size())));
        }
        let bytes = gather(file.read(0..file.size()).await?).await?;
        weigh_paths(&bytes)?;
        let metadata = serde_json::from_slice(&bytes).map_err(|e| Error::BadMetadata(e.to_string()))?;
        Ok(View { namespace: namespace.to_owned(), name: name.to_owned(), row, metadata })
    }

    /// Whether a view's owner, and who changed it last, may read all tables: they learn nothing by the site's reading it.
    pub(super) fn is_trusted(&self, view: &View) -> Result<bool> {
        let last = query::relation_commits(self.snapshot.rows(), view.row.id, 1)?;
        for name in last.iter().map(|(_, commit)| &commit.by).chain([&view.row.owner]) {
            if !self.may_on_all(name, Action::ReadTable)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl Tables {
    /// Creates a view. Returns it as it is then.
    ///
    /// Errors: `Denied`; `Catalog(NoSuchNamespace | RelationExists | InvalidName | LocationTaken)`; `Iceberg`.
    pub async fn create_view(&self, viewer: &Viewer, new: NewView) -> Result<View> {
        let catalog = self.catalog(viewer).await?;
        let created = self.begin_view(&catalog, new).await?;
        self.finish(&catalog).await?;
        Ok(created)
    }

    /// Changes a view. Returns it as it is then.
    ///
    /// Errors: `Denied`; `Catalog(NoSuchRelation)`; `Conflict`: it has another id than one of `ids`, or somebody else
    /// changed it; `Iceberg`: an update makes no sense.
    pub async fn replace_view(
        &self,
        viewer: &Viewer,
        name: (&str, &str),
        ids: &[uuid::Uuid],
        updates: Vec<ViewUpdate>,
    ) -> Result<View> {
        let catalog = self.catalog(viewer).await?;
        let replaced = self.change_view(&catalog, name, ids, updates).await?;
        self.finish(&catalog).await?;
        Ok(replaced)
    }

    /// Creates a view as part of a transaction.
    pub(crate) async fn begin_view(&self, catalog: &Catalog, new: NewView) -> Result<View> {
        let viewer = &catalog.viewer;
        self.may_create(catalog, &new.namespace).await?;
        catalog.is_free(&new.namespace, &new.name)?;
        let home = self.home(viewer, new.location.as_deref(), (&new.namespace, &new.name)).await?;
        let format = ViewFormatVersion::V1;
        let metadata = ViewMetadataBuilder::new(home.uri(), new.schema, new.version, format, new.properties)?;
        let metadata = metadata.build()?.metadata;
        let row = self.unborn(viewer, RelationKind::View, home);
        let view = View { namespace: new.namespace, name: new.name, row, metadata };
        self.keep_view(catalog, view, "create").await
    }

    /// Changes a view as part of a transaction.
    pub(crate) async fn change_view(
        &self,
        catalog: &Catalog,
        (namespace, name): (&str, &str),
        ids: &[uuid::Uuid],
        updates: Vec<ViewUpdate>,
    ) -> Result<View> {
        let view = catalog.view(namespace, name).await?;
        catalog.may(Action::ManageTable, namespace, name, &view.row)?;
        if ids.iter().any(|id| *id != view.metadata.uuid()) {
            let why = "another view has the name now".to_owned();
            return Err(Error::Conflict { table: called(namespace, name), why });
        }
        let mut next = view.metadata.clone().into_builder();
        for update in updates {
            next = applied(next, update)?;
        }
        let metadata = next.build()?.metadata;
        if metadata.location() != view.metadata.location() {
            let what = format!("another location for view {}", called(namespace, name));
            return Err(Error::NotSupported { what, instead: "create a view there" });
        }
        self.keep_view(catalog, View { metadata, ..view }, "replace").await
    }

    /// Stores the metadata of a view. Returns it as it is once the transaction is committed.
    async fn keep_view(&self, catalog: &Catalog, view: View, what: &str) -> Result<View> {
        let json = serde_json::to_vec(&view.metadata).map_err(|e| Error::BadMetadata(e.to_string()))?;
        weigh_paths(&json)?;
        let metadata = self.write_metadata(&catalog.jobs, &view.row, json).await?;
        let next = Head { metadata: metadata.clone(), snapshot: None, what: what.to_owned() };
        catalog.work.keep_view((&view.namespace, &view.name), &view.row, next);
        let row = RelationRow { metadata, version: view.row.version.saturating_add(1), ..view.row.clone() };
        Ok(View { row, ..view })
    }
}

fn applied(view: ViewMetadataBuilder, update: ViewUpdate) -> iceberg::Result<ViewMetadataBuilder> {
    Ok(match update {
        ViewUpdate::AssignUuid { uuid } => view.assign_uuid(uuid),
        ViewUpdate::UpgradeFormatVersion { format_version } => view.upgrade_format_version(format_version)?,
        ViewUpdate::AddSchema { schema, .. } => view.add_schema(schema),
        ViewUpdate::SetLocation { location } => view.set_location(location),
        ViewUpdate::SetProperties { updates } => view.set_properties(updates)?,
        ViewUpdate::RemoveProperties { removals } => view.remove_properties(&removals),
        ViewUpdate::AddViewVersion { view_version } => view.add_version(view_version)?,
        ViewUpdate::SetCurrentViewVersion { view_version_id } => {
            view.set_current_version_id(view_version_id)?
        }
    })
}
