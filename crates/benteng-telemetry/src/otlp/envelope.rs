//! What every request has around its records: resources, and in them scopes.

use super::attributes::{self, repeated};
use crate::decoded::{Decoded, Micros};
use crate::json::push_text;
use crate::protobuf::{Broken, Message, Value};

/// Octets of text of one request at most, over all rows: resource and scope stand in each.
const TEXT_MAX: usize = 512 << 20;

/// Who sent the records at hand, and what may still be written.
pub(super) struct Envelope<'d> {
    pub(super) resource: String,
    pub(super) scope: String,
    pub(super) service: Option<String>,
    pub(super) arrived: Micros,
    pub(super) decoded: &'d mut Decoded,
    /// Number of the record at hand, from 1.
    pub(super) record: u64,
    room: usize,
}

impl<'d> Envelope<'d> {
    pub(super) fn new(arrived: Micros, decoded: &'d mut Decoded) -> Self {
        let (resource, scope) = (String::new(), String::new());
        Envelope { resource, scope, service: None, arrived, decoded, record: 0, room: TEXT_MAX }
    }

    /// Calls `each` with every record of the request: metrics, logs and spans lie alike.
    pub(super) fn records<'a>(
        &mut self,
        request: Message<'a>,
        mut each: impl FnMut(&mut Self, Message<'a>) -> Result<(), Broken>,
    ) -> Result<(), Broken> {
        for field in request {
            let (1, resource) = field? else { continue };
            let resource = resource.message()?;
            let about = resource.find(1)?.map(Value::message).transpose()?.unwrap_or(Message(&[]));
            self.resource.clear();
            attributes::push(&mut self.resource, repeated(about, 1))?;
            self.service = attributes::find(repeated(about, 1), "service.name").map(str::to_owned);
            for field in resource {
                let (2, scope) = field? else { continue };
                let scope = scope.message()?;
                self.scope(scope.find(1)?.map(Value::message).transpose()?.unwrap_or(Message(&[])))?;
                for field in scope {
                    if let (2, record) = field? {
                        each(self, record.message()?)?;
                    }
                }
            }
        }
        Ok(())
    }

    fn scope(&mut self, scope: Message<'_>) -> Result<(), Broken> {
        let text = |number| scope.find(number)?.map_or(Ok(""), Value::text);
        self.scope.clear();
        self.scope.push_str("{\"name\":");
        push_text(&mut self.scope, text(1)?);
        self.scope.push_str(",\"version\":");
        push_text(&mut self.scope, text(2)?);
        self.scope.push_str(",\"attributes\":");
        attributes::push(&mut self.scope, repeated(scope, 3))?;
        self.scope.push('}');
        Ok(())
    }

    /// Counts a record and the `own` octets of its texts. `false`: it is refused, as the request would
    /// need too much memory.
    pub(super) fn admit(&mut self, own: usize) -> bool {
        self.record += 1;
        // A row costs something, however little it says.
        let size =
            self.resource.len() + self.service.as_ref().map_or(0, String::len) + self.scope.len() + own + 128;
        let fits = self.room >= size;
        if fits {
            self.room -= size;
        } else {
            self.refuse("attributes and records are too many together; send smaller batches");
        }
        fits
    }

    pub(super) fn refuse(&mut self, why: impl std::fmt::Display) {
        self.decoded.refuse(self.record, why);
    }
}

/// A time of OTLP: nanoseconds since 1970, 0 for none.
pub(super) fn time(value: Value<'_>) -> Result<Option<Micros>, Broken> {
    value.fixed64().map(|nanos| (nanos > 0).then(|| Micros::from_nanos(nanos)))
}
