//! COPY over the connection and with objects. Rows go out as they are found, and come in as the table takes them (I7).

use std::pin::pin;

use arrow::datatypes::SchemaRef;
use benteng_lake::{BatchFormat, Coming, Rows};
use bytes::{Bytes, BytesMut};
use datafusion::sql::sqlparser::ast::Ident;
use futures::TryStreamExt;
use futures::stream::BoxStream;
use pgwire::messages::copy::{CopyData, CopyDone, CopyInResponse, CopyOutResponse};
use tokio::sync::mpsc;

use super::{Connection, Failure, Watch};
use crate::copy::{Columns, Format, Records, Row};
use crate::error::SqlError;
use crate::output::{Output, Shown};
use crate::portal;
use crate::statement::{self, Copy, Headings, Place, Query};
use crate::wire::{Frontend, Wire};

/// Bytes of an object that are handed over at once.
const PIECE: usize = 256 << 10;

impl Connection {
    /// Runs a COPY; returns how many rows it moved.
    pub(super) async fn copy(&self, wire: &mut Wire, copy: &Copy, watch: Watch) -> Result<usize, Failure> {
        match (&copy.into, &copy.place) {
            (Some(into), Place::Batches(url, format)) => {
                let url = url.as_deref().unwrap_or_default();
                self.load_batches(wire, copy, (into, url, *format), watch).await
            }
            (Some(into), Place::Client(format) | Place::Object(_, format)) => {
                self.copy_in(wire, copy, (into.clone(), format), watch).await
            }
            (None, Place::Client(format)) => self.copy_out(wire, copy, format, watch).await,
            (None, Place::Object(url, format)) => self.store(wire, copy, (url, format), watch).await,
            (None, Place::Batches(url, format)) => {
                self.send_batches(wire, copy, (url.as_deref(), *format), watch).await
            }
        }
    }

    /// Begins the query of a COPY whose rows go out; returns the names of its columns, too.
    async fn outgoing(
        &self,
        wire: &mut Wire,
        copy: &Copy,
        kind: i16,
        watch: &mut Watch,
    ) -> Result<(Rows, Shown, Vec<String>), Failure> {
        let sql = copy.query.sql.clone();
        let run = self.session.execute(move || statement::parse(&sql, &[]), portal::no_values);
        let rows = watch.over(wire, run).await??;
        let shown = Shown::new(rows.schema(), &copy.query.headings, &self.time_zone(), &[kind])?;
        let names = shown.description().fields.into_iter().map(|field| field.name).collect();
        Ok((rows, shown, names))
    }

    async fn copy_out(
        &self,
        wire: &mut Wire,
        copy: &Copy,
        format: &Format,
        mut watch: Watch,
    ) -> Result<usize, Failure> {
        let kind = i16::from(format.is_binary());
        let (rows, shown, names) = self.outgoing(wire, copy, kind, &mut watch).await?;
        let mut output = Output::running(rows, shown);
        let (whole, count) = kinds(format, names.len());
        wire.put(&CopyOutResponse::new(whole, count, vec![kind; names.len()]))?;
        // Each message holds one row: clients count on it.
        let (mut bytes, mut sent) = (BytesMut::new(), 0);
        if format.begin(names.iter().map(String::as_str), &mut bytes) {
            wire.put(&CopyData::new(bytes.split().freeze()))?;
        }
        loop {
            while let Some(row) = output.row() {
                let row = row?;
                format.row(row.field_count, &row.data, &mut bytes);
                wire.put(&CopyData::new(bytes.split().freeze()))?;
                sent += 1;
                if wire.is_full() {
                    watch.flush(wire).await?;
                }
            }
            if !watch.over(wire, output.more()).await?? {
                break;
            }
        }
        format.end(&mut bytes);
        if !bytes.is_empty() {
            wire.put(&CopyData::new(bytes.freeze()))?;
        }
        wire.put(&CopyDone::new())?;
        Ok(sent)
    }

    /// Writes rows into an object as a client would get them.
    async fn store(
        &self,
        wire: &mut Wire,
        copy: &Copy,
        (url, format): (&str, &Format),
        mut watch: Watch,
    ) -> Result<usize, Failure> {
        let mut object = watch.over(wire, self.session.upload(url)).await??;
        let (rows, shown, names) =
            self.outgoing(wire, copy, i16::from(format.is_binary()), &mut watch).await?;
        let mut output = Output::running(rows, shown);
        let (mut bytes, mut stored) = (BytesMut::new(), 0);
        format.begin(names.iter().map(String::as_str), &mut bytes);
        loop {
            while let Some(row) = output.row() {
                let row = row?;
                format.row(row.field_count, &row.data, &mut bytes);
                stored += 1;
                if bytes.len() >= PIECE {
                    watch.over(wire, object.send(bytes.split().freeze())).await??;
                }
            }
            if !watch.over(wire, output.more()).await?? {
                break;
            }
        }
        format.end(&mut bytes);
        watch.over(wire, object.send(bytes.freeze())).await??;
        watch.over(wire, object.end()).await??;
        Ok(stored)
    }

    /// Writes rows as a file into an object, or over the connection.
    async fn send_batches(
        &self,
        wire: &mut Wire,
        copy: &Copy,
        (url, format): (Option<&str>, BatchFormat),
        mut watch: Watch,
    ) -> Result<usize, Failure> {
        let mut object = match url {
            Some(url) => Some(watch.over(wire, self.session.upload(url)).await??),
            None => None,
        };
        let (rows, _, names) = self.outgoing(wire, copy, 0, &mut watch).await?;
        let columns = names.len();
        let mut file = self.session.encode(rows, names, format)?;
        if object.is_none() {
            let kind = i16::from(format == BatchFormat::Parquet);
            let count = i16::try_from(columns).unwrap_or(i16::MAX);
            wire.put(&CopyOutResponse::new(i8::from(kind == 1), count, vec![kind; columns]))?;
        }
        while let Some(piece) = watch.over(wire, file.next()).await? {
            match &mut object {
                Some(object) => watch.over(wire, object.send(piece)).await??,
                None => {
                    wire.put(&CopyData::new(piece))?;
                    watch.flush(wire).await?;
                }
            }
        }
        let sent = watch.over(wire, file.end()).await??;
        match object {
            Some(object) => watch.over(wire, object.end()).await??,
            None => wire.put(&CopyDone::new())?,
        }
        Ok(usize::try_from(sent).unwrap_or(usize::MAX))
    }

    /// Loads an object whose columns have names: by those they find their places.
    async fn load_batches(
        &self,
        wire: &mut Wire,
        copy: &Copy,
        (into, url, format): (&str, &str, BatchFormat),
        mut watch: Watch,
    ) -> Result<usize, Failure> {
        let schema = self.columns(wire, copy, &mut watch).await?;
        let names = schema.fields().iter().map(|field| Ident::with_quote('"', field.name()).to_string());
        let names = names.collect::<Vec<_>>().join(", ");
        let read = if format == BatchFormat::Parquet { "read_parquet" } else { "read_json" };
        let sql = format!("INSERT INTO {into} SELECT {names} FROM {read}('{}')", url.replace('\'', "''"));
        let query = Query { sql, tag: copy.query.tag, headings: Headings::default(), casts: Vec::new() };
        self.write(wire, &query, None, watch).await
    }

    /// The columns that rows come in for.
    async fn columns(&self, wire: &mut Wire, copy: &Copy, watch: &mut Watch) -> Result<SchemaRef, Failure> {
        let sql = copy.query.sql.clone();
        let describe = self.session.describe(move || statement::parse(&sql, &[]));
        Ok(watch.over(wire, describe).await??.schema)
    }

    async fn copy_in(
        &self,
        wire: &mut Wire,
        copy: &Copy,
        (into, format): (String, &Format),
        mut watch: Watch,
    ) -> Result<usize, Failure> {
        self.may_write(copy.query.tag)?;
        let schema = self.columns(wire, copy, &mut watch).await?;
        let mut object = match &copy.place {
            Place::Object(url, _) => Some(watch.over(wire, self.session.download(url)).await??),
            _ => {
                let (whole, count) = kinds(format, schema.fields().len());
                let formats = vec![i16::from(whole); schema.fields().len()];
                wire.put(&CopyInResponse::new(whole, count, formats))?;
                watch.flush(wire).await?;
                None
            }
        };
        let source = match &mut object {
            Some(bytes) => Source::Object(bytes),
            None => Source::Client(&mut *wire),
        };
        let mut columns = Columns::new(&schema, format.is_binary(), self.time_zone());
        let (rows, coming) = mpsc::channel(1);
        let load = self.session.load(columns.schema(), coming, move |from| {
            statement::parse(&format!("INSERT INTO {into} SELECT * FROM {from}"), &[])
        });
        let mut load = pin!(load);
        tokio::select! {
            biased;
            why = watch.ended() => return Err(why.into()),
            // Before all rows were there: it has failed.
            ended = &mut load => {
                ended?;
                return Err(SqlError::new("XX000", "the rows were not awaited").into());
            }
            taken = take(self, source, format.clone(), &mut columns, rows) => taken?,
        }
        let stored = watch.over(wire, load).await??;
        Ok(usize::try_from(stored).unwrap_or(usize::MAX))
    }
}

/// Where the bytes of rows come from.
enum Source<'a> {
    Client(&'a mut Wire),
    Object(&'a mut BoxStream<'static, benteng_lake::Result<Bytes>>),
}

impl Source<'_> {
    /// More bytes; `None`: those were all.
    ///
    /// Errors: 57014 if the client gives up; 08P01 for other messages; those of the object.
    async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        let wire = match self {
            Source::Client(wire) => wire,
            Source::Object(bytes) => return Ok(bytes.try_next().await?),
        };
        loop {
            return match wire.next().await? {
                Frontend::CopyData(bytes) => Ok(Some(bytes)),
                Frontend::CopyDone => Ok(None),
                Frontend::CopyFail(why) => {
                    Err(SqlError::new("57014", format!("COPY from stdin failed: {why}")).into())
                }
                // A client may have asked for an answer before it knew that rows are wanted.
                Frontend::Flush | Frontend::Sync => continue,
                _ => Err(SqlError::fatal("08P01", "unexpected message during COPY from stdin").into()),
            };
        }
    }
}

/// Format and number of columns, as the protocol says them.
fn kinds(format: &Format, columns: usize) -> (i8, i16) {
    (i8::from(format.is_binary()), i16::try_from(columns).unwrap_or(i16::MAX))
}

/// Passes rows on until all have come. Errors: those of [`Source::next`]; what is wrong with a row.
async fn take(
    connection: &Connection,
    mut source: Source<'_>,
    format: Format,
    columns: &mut Columns,
    rows: mpsc::Sender<Coming>,
) -> Result<(), Failure> {
    let pass = async |coming: Coming| {
        if rows.send(coming).await.is_err() {
            // The statement has failed, and says why.
            std::future::pending::<()>().await;
        }
    };
    let (mut records, mut row) = (Records::new(format), Row::default());
    loop {
        let piece = source.next().await?;
        let last = piece.is_none();
        records.push(&piece.unwrap_or_default());
        while records.next(&mut row, last)? {
            columns.push(&row, records.line())?;
            if columns.is_full() {
                pass(Coming::Rows(columns.take()?)).await;
            }
        }
        if last {
            if !columns.is_empty() {
                pass(Coming::Rows(columns.take()?)).await;
            }
            // The end commits, and the client says when it comes.
            connection.recheck().await?;
            pass(Coming::End).await;
            return Ok(());
        }
    }
}
