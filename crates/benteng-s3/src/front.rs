//! What happens to a request before and after s3s: signature, names, body; request id, log.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use benteng_host::{Busy, Fut, Host, Seat, random_array, timeout};
use bytes::Bytes;
use futures::{FutureExt, StreamExt};
use http::header::{CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, EXPECT, EXPIRES, HOST, SERVER};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri};
use hyper::body::Incoming;
use s3s::service::S3Service;
use s3s::{Body, S3Error, S3ErrorCode, S3Result};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::answer::{Answer, Record};
use crate::body::Intake;
use crate::call::{Call, Note};
use crate::checksum;
use crate::condition::{self, Conditions};
use crate::described::Overrides;
use crate::fault::{self, fault, internal};
use crate::late::{self, Late};
use crate::names::{self, Hosts};
use crate::sign::{self, Keys, SigningKeys};
use crate::xml;

/// Largest XML body: 1000 keys of 1024 bytes, each byte written as `&#x1F;`, fit.
const XML_MAX: u64 = 8 << 20;
/// XML of all large requests together, in KiB; more wait, and are then refused.
const XML_BUDGET_KIB: usize = 64 << 10;
const XML_ROOM_WITHIN: Duration = Duration::from_secs(5);
/// XML up to this is bounded by the number of connections alone, so that it never waits for others' slow bodies.
const XML_SMALL: u64 = 64 << 10;
/// Headers that are ours to read; s3s would refuse what AWS takes, or do what is done already.
pub(crate) const TAKEN: [&str; 11] = [
    "authorization",
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
    "x-amz-content-sha256",
    "x-amz-decoded-content-length",
    "x-amz-trailer",
    "x-amz-security-token",
];

/// The way from a request to an answer. One for the door.
pub(crate) struct Front {
    service: S3Service,
    keys: Arc<dyn Keys>,
    signing: SigningKeys,
    hosts: Hosts,
    host: Host,
    idle: Duration,
    scheme: &'static str,
    xml: Semaphore,
}

/// What s3s answered, with the call that it belongs to, and the copy that is to give its body.
type Served = (Response<Body>, Option<Arc<Call>>, Option<Late>);

impl Front {
    /// `idle`: how long a body may give nothing; `scheme`: `http` or `https`.
    pub(crate) fn new(
        service: S3Service,
        keys: Arc<dyn Keys>,
        hosts: Hosts,
        host: Host,
        idle: Duration,
        scheme: &'static str,
    ) -> Front {
        let (signing, xml) = (SigningKeys::default(), Semaphore::new(XML_BUDGET_KIB));
        Front { service, keys, signing, hosts, host, idle, scheme, xml }
    }

    /// Answers a request; its seat counts as used until the answer is sent, but for the time in which a stranger's
    /// body is drained. Never fails: what goes wrong is an answer.
    pub(crate) async fn handle(&self, request: Request<Incoming>, seat: Arc<Seat>) -> Response<Answer> {
        let busy = seat.busy();
        let id = hex::encode_upper(random_array::<8>(self.host.random.as_ref()));
        let note = Arc::new(Note::new(id, seat.peer(), self.host.clock.now()));
        let (parts, incoming) = request.into_parts();
        let waits = parts.headers.contains_key(EXPECT);
        let intake = Intake::new(incoming, Arc::clone(&self.host.clock), self.idle);
        let serve = self.serve(parts, &intake, &note, &seat);
        let served = AssertUnwindSafe(serve).catch_unwind().await.unwrap_or_else(|_| Err(panicked()));
        let (response, call, late) = served.unwrap_or_else(|error| (render(error), None, None));
        // How long the rest of a body takes is up to its sender: no stranger holds a seat by that (I7).
        let proven = call.as_ref().is_some_and(|call| !call.who.is_anonymous());
        let busy = proven.then_some(busy);
        let keep = intake.drain(waits, || seat.let_go()).await;
        if !proven {
            seat.answered_a_stranger();
        }
        let busy = busy.unwrap_or_else(|| seat.busy());
        let mut response = self.finish(response, call.as_deref(), note, intake, busy);
        if let Some(late) = late {
            response.body_mut().follow(late);
        }
        if !keep {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }

    async fn serve(
        &self,
        mut parts: Parts,
        intake: &Arc<Intake>,
        note: &Arc<Note>,
        seat: &Seat,
    ) -> S3Result<Served> {
        let named =
            parts.headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default().to_owned();
        let bucket = self.hosts.bucket(&named);
        let query = parts.uri.query().unwrap_or_default().to_owned();
        let pairs = names::query_pairs(&query)?;
        let now = self.host.clock.wall();
        let verified =
            sign::verify(&parts, &pairs, bucket.as_deref(), self.keys.as_ref(), &self.signing, now).await?;
        note.principal(&verified.who.name);
        let anonymous = verified.who.is_anonymous();
        if !anonymous {
            seat.prove();
        }
        promote(&pairs, &mut parts.headers);
        let path = parts.uri.path();
        let key = if bucket.is_some() {
            path.get(1..)
        } else {
            path.get(1..).and_then(|p| Some(p.split_once('/')?.1))
        };
        let has_key = key.is_some_and(|key| !key.is_empty());
        check_operation(&parts, &pairs, has_key).map_err(|e| if anonymous { not_for_nobody() } else { e })?;
        let headers = parts.headers.clone();
        let conditions = Conditions::take(&mut parts.headers)?;
        for name in TAKEN {
            parts.headers.remove(name);
        }
        if matches!(parts.method, Method::GET | Method::HEAD) {
            Overrides::take(&pairs, &mut parts.extensions)?;
        }
        parts.uri = for_s3s(&parts.uri, &pairs)?;
        let origin = format!("{}://{named}", self.scheme);
        let (intake, note) = (Arc::clone(intake), Arc::clone(note));
        let call =
            Arc::new(Call::new(verified.who, verified.payload, conditions, headers, origin, intake, note));
        parts.extensions.insert(Arc::clone(&call));
        // Bodies of objects go around s3s; XML is read here, checked, and handed over whole.
        let xml = parts.method == Method::POST || parts.method == Method::PUT && !has_key;
        if xml && anonymous {
            // No role of nobody's allows any of these; reading its body first would be a gift.
            return Err(not_for_nobody());
        }
        let (body, _budget) = if xml { self.read_xml(&call, &pairs).await? } else { (Bytes::new(), None) };
        parts.headers.insert(CONTENT_LENGTH, HeaderValue::from(body.len()));
        let request = Request::from_parts(parts, Body::from(body));
        let (response, late) = if call.headers.contains_key("x-amz-copy-source") {
            late::answer(self.detach(request), &call, self.host.clock.as_ref()).await
        } else {
            (self.service.call(request).await.map_err(|e| unanswered(&e))?, None)
        };
        if anonymous && response.status() == StatusCode::NOT_IMPLEMENTED {
            return Err(not_for_nobody());
        }
        Ok((response, Some(call), late))
    }

    /// The way of a request through s3s, as work that can outlast [`Front::handle`].
    fn detach(&self, request: Request<Body>) -> Fut<Response<Body>> {
        let service = self.service.clone();
        Box::pin(async move {
            let answered = AssertUnwindSafe(service.call(request)).catch_unwind().await;
            match answered {
                Ok(Ok(response)) => response,
                Ok(Err(e)) => render(unanswered(&e)),
                Err(_) => render(panicked()),
            }
        })
    }

    /// A share of the budget for XML of `length` bytes, if it needs one. Errors: `SlowDown`.
    async fn xml_room(&self, length: u64) -> S3Result<Option<SemaphorePermit<'_>>> {
        if length <= XML_SMALL {
            return Ok(None);
        }
        let kib = u32::try_from(length.div_ceil(1024)).unwrap_or(u32::MAX);
        let Ok(Ok(permit)) =
            timeout(self.host.clock.as_ref(), XML_ROOM_WITHIN, self.xml.acquire_many(kib)).await
        else {
            let message =
                "Please reduce your request rate: too many large XML documents are in flight; retry";
            return Err(fault(S3ErrorCode::SlowDown, message));
        };
        Ok(Some(permit))
    }

    /// Reads an XML body whole; the second value holds its share of the budget.
    async fn read_xml(
        &self,
        call: &Call,
        pairs: &[(String, String, &str)],
    ) -> S3Result<(Bytes, Option<SemaphorePermit<'_>>)> {
        let chunked = call.headers.contains_key(http::header::TRANSFER_ENCODING);
        let length = call
            .headers
            .get(CONTENT_LENGTH)
            .and_then(|value| value.to_str().ok()?.trim().parse::<u64>().ok());
        let length = match length {
            Some(length) => length,
            None if chunked => {
                let message = "You must provide the Content-Length HTTP header.";
                return Err(fault(S3ErrorCode::MissingContentLength, message));
            }
            None => 0,
        };
        if length > XML_MAX {
            return Err(fault(S3ErrorCode::MaxMessageLengthExceeded, "Your request was too big."));
        }
        let permit = self.xml_room(length).await?;
        let (mut stream, _) = call.intake.open(call.whole_plan());
        let mut body = Vec::with_capacity(usize::try_from(length).unwrap_or_default());
        while let Some(piece) = stream.next().await {
            body.extend_from_slice(&piece.map_err(|e| fault::body(&e))?);
        }
        drop(stream);
        let has = |wanted: &str| pairs.iter().any(|(name, _, _)| name == wanted);
        let checked = if has("uploadId") && !has("delete") {
            // The `x-amz-checksum-*` of a completion is the object's.
            checksum::check_md5(&call.headers, &body)?
        } else {
            checksum::check_whole(&call.headers, &body)?
        };
        xml::check_markup(&body)?;
        if let Some((code, at)) = xml::foreign(&body) {
            // A parser that lets it pass would delete a key that no answer in XML can name.
            let message = format!(
                "The XML you provided holds character U+{code:04X} at byte {at}, which XML 1.0 cannot carry. \
                 Nothing was done; keys with such characters are deleted one by one, by DELETE."
            );
            return Err(fault(S3ErrorCode::MalformedXML, message));
        }
        if has("delete") && !checked {
            // Whoever deletes a thousand keys by a body that arrived damaged cannot undo it.
            let message = "Missing required header for this request: Content-MD5 OR x-amz-checksum-*";
            return Err(fault(S3ErrorCode::InvalidRequest, message));
        }
        Ok((Bytes::from(xml::spelled_out(body)), permit))
    }

    /// Puts request id, length and record on an answer.
    fn finish(
        &self,
        response: Response<Body>,
        call: Option<&Call>,
        note: Arc<Note>,
        intake: Arc<Intake>,
        busy: Busy,
    ) -> Response<Answer> {
        let (mut parts, body) = response.into_parts();
        let mut bytes = body.bytes().unwrap_or_default();
        let mut code = error_code(&bytes).unwrap_or_default();
        if intake.mismatch() && code == "SignatureDoesNotMatch" {
            let (changed, body) = render(fault::sha256_mismatch()).into_parts();
            (parts, bytes) = (changed, body.bytes().unwrap_or_default());
            code = error_code(&bytes).unwrap_or_default();
        }
        let stream = call.and_then(Call::take_answer);
        let text = parts.headers.get(CONTENT_TYPE).is_some_and(|value| value == "application/xml");
        if stream.is_none() && text {
            bytes = finish_xml(bytes, &note.id);
            if parts.status == StatusCode::OK {
                bytes = with_lines(bytes, &call.map(Call::take_lines).unwrap_or_default());
            }
        }
        if parts.status == StatusCode::OK && call.is_some_and(Call::is_partial) {
            parts.status = StatusCode::PARTIAL_CONTENT;
        }
        if parts.status == StatusCode::NOT_MODIFIED {
            code = "NotModified".to_owned();
            bytes = Bytes::new();
            parts.headers.remove(CONTENT_TYPE);
        }
        if let Ok(id) = HeaderValue::try_from(note.id.as_str()) {
            parts.headers.insert(HeaderName::from_static("x-amz-request-id"), id);
        }
        parts.headers.insert(SERVER, HeaderValue::from_static("Benteng"));
        let length = match &stream {
            Some(_) => {
                parts.headers.get(CONTENT_LENGTH).and_then(|n| n.to_str().ok()?.parse().ok()).unwrap_or(0)
            }
            None => bytes.len() as u64,
        };
        let clock = Arc::clone(&self.host.clock);
        let status = parts.status.as_u16();
        let record = Record { note, intake, clock, status, code, length, bytes_out: 0, _busy: busy };
        let answer = match stream {
            Some(stream) => Answer::stream(stream, length, record),
            None => Answer::whole(bytes, record),
        };
        Response::from_parts(parts, answer)
    }
}

pub(crate) fn check_operation(
    parts: &Parts,
    pairs: &[(String, String, &str)],
    has_key: bool,
) -> S3Result<()> {
    let form = parts.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    if parts.method == Method::POST && form.is_some_and(|form| form.starts_with("multipart/form-data")) {
        return Err(fault(S3ErrorCode::NotImplemented, "Uploads by HTML form are not implemented."));
    }
    for name in ["x-amz-write-offset-bytes", "x-amz-rename-source"] {
        if parts.headers.contains_key(name) {
            let message =
                format!("A header you provided implies functionality that is not implemented: {name}");
            return Err(fault(S3ErrorCode::NotImplemented, message));
        }
    }
    condition::check_write(&parts.method, &parts.headers)?;
    names::check_query(&parts.method, pairs, has_key)
}

/// The panic hook has said what and where; this request ends, the node goes on.
fn panicked() -> S3Error {
    metrics::counter!("benteng_s3_panics_total").increment(1);
    internal("the request panicked")
}

fn unanswered(error: &s3s::HttpError) -> S3Error {
    internal(&format!("s3s could not answer: {error:?}"))
}

fn not_for_nobody() -> S3Error {
    fault(S3ErrorCode::AccessDenied, "Access Denied")
}

/// Parameters of presigned URLs that stand for headers become headers: signers that cannot
/// make the client send a header carry it in the (signed) query.
pub(crate) fn promote(pairs: &[(String, String, &str)], headers: &mut HeaderMap) {
    let presigned = pairs.iter().any(|(name, _, _)| name == "X-Amz-Signature" || name == "Signature");
    for (name, value, _) in pairs.iter().filter(|_| presigned) {
        let name = name.to_ascii_lowercase();
        let stands = name.starts_with("x-amz-") && !is_signature(&name)
            || name == "content-type"
            || name == "content-md5";
        let parsed = HeaderName::try_from(&name).ok().zip(HeaderValue::from_bytes(value.as_bytes()).ok());
        if let Some((name, value)) = parsed.filter(|_| stands)
            && !headers.contains_key(&name)
        {
            headers.insert(name, value);
        }
    }
}

/// Whether a parameter (in lower case) is part of the signature.
fn is_signature(name: &str) -> bool {
    matches!(
        name,
        "x-amz-algorithm"
            | "x-amz-credential"
            | "x-amz-date"
            | "x-amz-expires"
            | "x-amz-signedheaders"
            | "x-amz-signature"
            | "x-amz-security-token"
            | "x-amz-content-sha256"
            | "signature"
            | "awsaccesskeyid"
            | "expires"
    )
}

/// The path and query without what s3s would check once more. Of the overrides it sees only the date: it refuses texts
/// that are not ASCII, as file names are.
pub(crate) fn for_s3s(uri: &Uri, pairs: &[(String, String, &str)]) -> S3Result<Uri> {
    let kept: Vec<&str> = pairs
        .iter()
        .filter(|(name, _, _)| !is_signature(&name.to_ascii_lowercase()))
        .filter(|(name, _, _)| Overrides::header(name).is_none_or(|header| header == EXPIRES))
        .map(|(_, _, raw)| *raw)
        .collect();
    let path = uri.path();
    let text = if kept.is_empty() { path.to_owned() } else { format!("{path}?{}", kept.join("&")) };
    text.parse().map_err(|_| S3ErrorCode::InvalidURI.into())
}

fn render(error: S3Error) -> Response<Body> {
    error.to_http_response().unwrap_or_else(|_| {
        // Only a failure to write XML into memory leads here.
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
        response
    })
}

/// The code of an error document.
pub(crate) fn error_code(body: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(body.get(..body.len().min(512))?).ok()?;
    let (_, rest) = text.split_once("<Error><Code>")?;
    Some(rest.split_once("</Code>")?.0.to_owned())
}

/// Adds the request id to an error document, words it better where we can, and escapes what XML parsers would
/// change or refuse: keys may hold any character, and s3s escapes only markup and `\r`.
pub(crate) fn finish_xml(body: Bytes, id: &str) -> Bytes {
    let error = body.ends_with(b"</Error>");
    if !error && !body.iter().copied().any(xml::needs_reference) {
        return body;
    }
    let body = if error { reworded(&body).unwrap_or(body) } else { body };
    let mut out = Vec::with_capacity(body.len() + 128);
    for byte in body {
        if xml::needs_reference(byte) {
            out.extend_from_slice(format!("&#x{byte:X};").as_bytes());
        } else {
            out.push(byte);
        }
    }
    if error {
        out.truncate(out.len() - "</Error>".len());
        out.extend_from_slice(format!("<RequestId>{id}</RequestId></Error>").as_bytes());
    }
    out.into()
}

/// An error document with our message in place of s3s's stock one; `None`: it stays as it is.
fn reworded(document: &[u8]) -> Option<Bytes> {
    let code = error_code(document)?;
    let ours = fault::message(&code)?;
    let stock = S3ErrorCode::from_bytes(code.as_bytes())?.default_message()?;
    let stock = stock.replace('"', "&quot;").replace('\'', "&apos;");
    let text = std::str::from_utf8(document).ok()?;
    Some(text.replace(&format!("<Message>{stock}</Message>"), &format!("<Message>{ours}</Message>")).into())
}

/// The document with `lines` as the last elements in it.
fn with_lines(document: Bytes, lines: &[u8]) -> Bytes {
    if lines.is_empty() {
        return document;
    }
    let end = document.windows(2).rposition(|two| two == b"</").unwrap_or(document.len());
    [&document[..end], lines, &document[end..]].concat().into()
}

#[cfg(test)]
mod tests;
