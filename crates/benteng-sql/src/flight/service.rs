//! The protocol's calls: who asks, what is asked, an answer. Everything that a call does is elsewhere.

use std::sync::Arc;

use arrow::datatypes::{Schema, SchemaRef};
use arrow::ipc::writer::IpcWriteOptions;
use arrow_flight::flight_service_server::FlightService;
use arrow_flight::sql::{
    Any, Command, CommandPreparedStatementQuery, CommandPreparedStatementUpdate, CommandStatementQuery,
    CommandStatementUpdate, DoPutPreparedStatementResult, DoPutUpdateResult, TicketStatementQuery,
};
use arrow_flight::{
    Action, ActionType, Criteria, Empty, FlightData, FlightDescriptor, FlightEndpoint, FlightInfo,
    HandshakeRequest, HandshakeResponse, IpcMessage, PollInfo, PutResult, SchemaAsIpc, SchemaResult, Ticket,
};
use async_trait::async_trait;
use benteng_host::{Origin, random_array};
use benteng_lake::{Entries, Viewer};
use bytes::Bytes;
use futures::{StreamExt, stream};
use prost::Message;
use tonic::metadata::AsciiMetadataValue;
use tonic::{Request, Response, Status, Streaming};

use super::login::Caller;
use super::prepared::Handle;
use super::run::{Run, gives_rows};
use super::status::status;
use super::stream::{Answers, give, send};
use super::ticket::{Asked, StatementId, What};
use super::{Door, actions, catalog, columns, parameters};
use crate::error::SqlError;
use crate::portal;

/// The door as its clients call it.
pub(super) struct Calls(pub(super) Arc<Door>);

/// What a command is about, for all calls that take one.
enum Plan {
    /// Rows, and what gives them.
    Rows { columns: SchemaRef, ticket: Ticket },
    /// A statement that changes rows, not run yet.
    Change(Box<Run>),
}

impl Door {
    /// Reads what a command asks for. Runs nothing.
    async fn plan(&self, caller: &Caller, bytes: &Bytes) -> Result<Plan, SqlError> {
        let id = StatementId(random_array(self.host.random.as_ref()));
        match command(bytes)? {
            Command::CommandStatementQuery(CommandStatementQuery { query: text, transaction_id }) => {
                no_transaction(transaction_id.as_ref())?;
                let mut underway = self.begin(id, &caller.principal.name).await?;
                let query = underway.over(self.read(&text)).await??;
                if !gives_rows(&query) {
                    let run = Run::new(&caller.lake, &query, &query.casts, Vec::new());
                    return Ok(Plan::Change(Box::new(run)));
                }
                let shape = underway.over(self.describe(&caller.lake, &query, &query.casts)).await??;
                portal::no_values(&shape.parameters)?;
                let columns = columns::sent(&shape.schema, &query.headings);
                Ok(Plan::Rows { columns, ticket: Asked { id, what: What::Text(text) }.ticket() })
            }
            Command::CommandPreparedStatementQuery(CommandPreparedStatementQuery {
                prepared_statement_handle: handle,
            }) => {
                let prepared = self.prepared(caller, &handle)?;
                let run = prepared.run(caller)?;
                if !gives_rows(&prepared.query) {
                    return Ok(Plan::Change(Box::new(run)));
                }
                let handle = Handle(handle[..].try_into().map_err(|_| unknown("a handle"))?);
                let ticket = Asked { id, what: What::Prepared(handle) }.ticket();
                Ok(Plan::Rows { columns: prepared.columns(), ticket })
            }
            other => {
                let kind = other.type_url().to_owned();
                let rows = catalog::rows(&Entries::default(), other)?.ok_or_else(|| unsupported(&kind))?;
                Ok(Plan::Rows { columns: rows.schema(), ticket: Ticket::new(bytes.clone()) })
            }
        }
    }

    /// Tells where the rows of a command are. A statement that changes rows is run here, to its end: whoever hears
    /// of no error has it done, also if he never asks for the rows that it does not give.
    async fn info(&self, caller: &Caller, descriptor: FlightDescriptor) -> Result<FlightInfo, SqlError> {
        let (columns, ticket, records) = match self.plan(caller, &descriptor.cmd).await? {
            Plan::Rows { columns, ticket } => (columns, Some(ticket), -1),
            Plan::Change(run) => {
                let changed = self.change(caller, *run).await?;
                (Arc::new(Schema::empty()), None, changed)
            }
        };
        let endpoints = ticket.map(|ticket| FlightEndpoint::new().with_ticket(ticket));
        let info = FlightInfo::new().try_with_schema(&columns).map_err(unsendable)?;
        Ok(info
            .with_descriptor(descriptor)
            .with_endpoints(endpoints.into_iter().collect())
            .with_total_records(records)
            .with_ordered(true))
    }

    /// Runs a statement that changes rows; returns how many it changed.
    async fn change(&self, caller: &Caller, run: Run) -> Result<i64, SqlError> {
        let id = StatementId(random_array(self.host.random.as_ref()));
        let mut underway = self.begin(id, &caller.principal.name).await?;
        underway.over(run.count()).await?
    }

    async fn rows(&self, caller: &Caller, ticket: Ticket) -> Result<Answers<FlightData>, SqlError> {
        let asked = match command(&ticket.ticket)? {
            Command::TicketStatementQuery(TicketStatementQuery { statement_handle }) => {
                Asked::read(&statement_handle).ok_or_else(|| unknown("a ticket"))?
            }
            other => {
                let kind = other.type_url().to_owned();
                let entries = self.lake.entries(&Viewer(Arc::clone(&caller.principal))).await?;
                return Ok(give(catalog::rows(&entries, other)?.ok_or_else(|| unsupported(&kind))?));
            }
        };
        let mut underway = self.begin(asked.id, &caller.principal.name).await?;
        let (headings, mut run) = match asked.what {
            What::Text(text) => {
                let query = underway.over(self.read(&text)).await??;
                let run = Run::new(&caller.lake, &query, &query.casts, Vec::new());
                (gives_rows(&query).then_some(query.headings), run)
            }
            What::Prepared(handle) => {
                let prepared = self.prepared(caller, &handle.0)?;
                let run = prepared.run(caller)?;
                (gives_rows(&prepared.query).then(|| prepared.query.headings.clone()), run)
            }
        };
        let headings = headings.ok_or_else(|| unknown("a ticket"))?;
        let schema = underway.over(run.start()).await??.ok_or_else(|| unknown("a ticket"))?;
        let schema = columns::sent(&schema, &headings);
        let sent = Arc::clone(&schema);
        let rows = stream::unfold(run, |mut run| async move { run.next().await.map(|rows| (rows, run)) });
        let rows = rows.map(move |rows| columns::convert(&rows?, &sent));
        Ok(send(&self.host, schema, rows, underway))
    }

    /// Takes what a client sends: values for a statement, or one that changes rows.
    async fn put(&self, caller: &Caller, mut sent: Streaming<FlightData>) -> Result<Bytes, SqlError> {
        let first = sent.message().await.map_err(|e| SqlError::new("08P01", e.message()))?;
        let first = first.ok_or_else(|| unknown("nothing"))?;
        let asked = first.flight_descriptor.as_ref().ok_or_else(|| unknown("no command"))?;
        let (clock, limit) = (self.host.clock.as_ref(), self.options.message_bytes);
        let changed = match command(&asked.cmd)? {
            Command::CommandStatementUpdate(CommandStatementUpdate { query, transaction_id }) => {
                no_transaction(transaction_id.as_ref())?;
                let query = self.read(&query).await?;
                if gives_rows(&query) {
                    return Err(no_change());
                }
                self.change(caller, Run::new(&caller.lake, &query, &query.casts, Vec::new())).await?
            }
            Command::CommandPreparedStatementUpdate(CommandPreparedStatementUpdate {
                prepared_statement_handle: handle,
            }) => {
                let prepared = self.prepared(caller, &handle)?;
                if gives_rows(&prepared.query) {
                    return Err(no_change());
                }
                let values = parameters::read(first, sent, clock, limit).await?;
                if !values.is_empty() {
                    self.bind(caller, &prepared, values).await?;
                }
                self.change(caller, prepared.run(caller)?).await?
            }
            Command::CommandPreparedStatementQuery(CommandPreparedStatementQuery {
                prepared_statement_handle: handle,
            }) => {
                let prepared = self.prepared(caller, &handle)?;
                let values = parameters::read(first, sent, clock, limit).await?;
                self.bind(caller, &prepared, values).await?;
                // The same handle again: Java's client takes none for another one.
                let bound = DoPutPreparedStatementResult { prepared_statement_handle: Some(handle) };
                return Ok(bound.encode_to_vec().into());
            }
            other => return Err(unsupported(other.type_url())),
        };
        Ok(DoPutUpdateResult { record_count: changed }.encode_to_vec().into())
    }
}

/// Where a call comes from, as its connection has noted.
fn origin<T>(request: &Request<T>) -> Result<Origin, Status> {
    let noted = request.extensions().get().cloned();
    noted.ok_or_else(|| status(&SqlError::new("XX000", "the call has not come through the door")))
}

impl Calls {
    async fn caller<T>(&self, request: Request<T>) -> Result<(Caller, T), Status> {
        let (peer, (headers, _, message)) = (origin(&request)?.peer(), request.into_parts());
        let caller = self.0.logins.caller(&headers, peer).await.map_err(|e| status(&e))?;
        Ok((caller, message))
    }
}

#[async_trait]
impl FlightService for Calls {
    type HandshakeStream = Answers<HandshakeResponse>;
    type ListFlightsStream = Answers<FlightInfo>;
    type DoGetStream = Answers<FlightData>;
    type DoPutStream = Answers<PutResult>;
    type DoActionStream = Answers<arrow_flight::Result>;
    type ListActionsStream = Answers<ActionType>;
    type DoExchangeStream = Answers<FlightData>;

    async fn handshake(
        &self,
        request: Request<Streaming<HandshakeRequest>>,
    ) -> Result<Response<Self::HandshakeStream>, Status> {
        let (from, (headers, _, _)) = (origin(&request)?, request.into_parts());
        let token = self.0.logins.begin(&headers, from).await.map_err(|e| status(&e))?;
        let token = AsciiMetadataValue::try_from(format!("Bearer {token}"));
        let token = token.map_err(|_| status(&SqlError::new("XX000", "the token is no header")))?;
        let mut response = Response::new(stream::empty().boxed());
        response.metadata_mut().insert("authorization", token);
        Ok(response)
    }

    async fn get_flight_info(
        &self,
        request: Request<FlightDescriptor>,
    ) -> Result<Response<FlightInfo>, Status> {
        let (caller, descriptor) = self.caller(request).await?;
        self.0.info(&caller, descriptor).await.map(Response::new).map_err(|e| status(&e))
    }

    async fn poll_flight_info(
        &self,
        request: Request<FlightDescriptor>,
    ) -> Result<Response<PollInfo>, Status> {
        let (caller, descriptor) = self.caller(request).await?;
        let info = self.0.info(&caller, descriptor).await.map_err(|e| status(&e))?;
        // No descriptor to ask again with: that is all there is to know.
        Ok(Response::new(PollInfo { progress: Some(1.0), ..PollInfo::new().with_info(info) }))
    }

    async fn get_schema(&self, request: Request<FlightDescriptor>) -> Result<Response<SchemaResult>, Status> {
        let (caller, descriptor) = self.caller(request).await?;
        let schema = match self.0.plan(&caller, &descriptor.cmd).await {
            Ok(Plan::Rows { columns, .. }) => encoded(&columns),
            Ok(Plan::Change(_)) => encoded(&Schema::empty()),
            Err(e) => Err(e),
        };
        schema.map(|schema| Response::new(SchemaResult { schema })).map_err(|e| status(&e))
    }

    async fn do_get(&self, request: Request<Ticket>) -> Result<Response<Self::DoGetStream>, Status> {
        let (caller, ticket) = self.caller(request).await?;
        self.0.rows(&caller, ticket).await.map(Response::new).map_err(|e| status(&e))
    }

    async fn do_put(
        &self,
        request: Request<Streaming<FlightData>>,
    ) -> Result<Response<Self::DoPutStream>, Status> {
        let (caller, sent) = self.caller(request).await?;
        let app_metadata = self.0.put(&caller, sent).await.map_err(|e| status(&e))?;
        Ok(Response::new(stream::iter([Ok(PutResult { app_metadata })]).boxed()))
    }

    async fn do_action(&self, request: Request<Action>) -> Result<Response<Self::DoActionStream>, Status> {
        let headers = request.metadata().clone();
        let (caller, action) = self.caller(request).await?;
        let body = actions::act(&self.0, &caller, &headers, &action).await.map_err(|e| status(&e))?;
        let results = body.map(|body| Ok(arrow_flight::Result { body }));
        Ok(Response::new(stream::iter(results).boxed()))
    }

    async fn list_actions(
        &self,
        request: Request<Empty>,
    ) -> Result<Response<Self::ListActionsStream>, Status> {
        self.caller(request).await?;
        Ok(Response::new(stream::iter(actions::all().map(Ok)).boxed()))
    }

    async fn list_flights(
        &self,
        _request: Request<Criteria>,
    ) -> Result<Response<Self::ListFlightsStream>, Status> {
        Err(status(&unsupported("ListFlights")))
    }

    async fn do_exchange(
        &self,
        _request: Request<Streaming<FlightData>>,
    ) -> Result<Response<Self::DoExchangeStream>, Status> {
        Err(status(&unsupported("DoExchange")))
    }
}

/// Reads a command. Errors: 08P01.
fn command(bytes: &[u8]) -> Result<Command, SqlError> {
    let any = Any::decode(bytes).map_err(|_| unknown("a command"))?;
    Command::try_from(any).map_err(|_| unknown("a command"))
}

/// A schema as the protocol's messages hold it.
pub(super) fn encoded(schema: &Schema) -> Result<Bytes, SqlError> {
    let options = IpcWriteOptions::default();
    let message = IpcMessage::try_from(SchemaAsIpc::new(schema, &options)).map_err(unsendable)?;
    Ok(message.0)
}

fn unsendable(e: impl std::fmt::Display) -> SqlError {
    SqlError::new("XX000", format!("the columns cannot be described: {e}"))
}

pub(super) fn unknown(what: &str) -> SqlError {
    SqlError::new("08P01", format!("{what} came that is none of this door's"))
        .hint("a Flight SQL client is expected")
}

fn unsupported(what: &str) -> SqlError {
    let what = what.rsplit('.').next().unwrap_or(what);
    SqlError::new("0A000", format!("{} is not supported", what.escape_debug()))
        .hint("send SQL, or write objects over S3 and read them with read_parquet")
}

fn no_change() -> SqlError {
    SqlError::new("42601", "the statement gives rows and changes none").hint("run it as a query")
}

/// Errors: 0A000 for a statement of a transaction.
pub(super) fn no_transaction(id: Option<&Bytes>) -> Result<(), SqlError> {
    if id.is_some_and(|id| !id.is_empty()) {
        let e = SqlError::new("0A000", "this door has no transactions; each statement is one");
        return Err(e.hint("connect with autocommit"));
    }
    Ok(())
}
