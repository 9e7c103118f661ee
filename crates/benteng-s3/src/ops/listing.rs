//! ListObjects, both versions.

use std::borrow::Cow;
use std::sync::Arc;

use benteng_identity::Action;
use benteng_meta::ObjectRow;
use benteng_meta::query::Listed;
use benteng_objects::{ListAfter, ListOptions, Page};
use s3s::dto::*;
use s3s::{S3Request, S3Response, S3Result};

use super::lines::{Lines, listing};
use super::{Ops, encodes, page};
use crate::call::Call;
use crate::fault::{self, invalid};
use crate::{names, token};

/// Lines of one page.
const LINES_MAX: i32 = 1000;

/// What both versions print of a page; its objects are with the call.
struct Found {
    common: Vec<CommonPrefix>,
    /// The last line, if more follow.
    next: Option<String>,
    count: usize,
}

impl Ops {
    pub(crate) async fn list_v1(
        &self,
        req: S3Request<ListObjectsInput>,
    ) -> S3Result<S3Response<ListObjectsOutput>> {
        let call = Call::of(&req, "ListObjects", Some(&req.input.bucket))?;
        let input = req.input;
        let marker = input.marker.clone().unwrap_or_default();
        // A marker may be a common prefix of an earlier page, which then is not shown again.
        let after = if marker.is_empty() { ListAfter::Start } else { ListAfter::Line(marker) };
        let max = page(input.max_keys, "max-keys", LINES_MAX)?;
        let encode = encodes(input.encoding_type.as_ref())?;
        let (prefix, delimiter) =
            (input.prefix.clone().unwrap_or_default(), input.delimiter.clone().unwrap_or_default());
        let options = ListOptions { prefix, delimiter, after, limit: usize::try_from(max).unwrap_or(0) };
        let found = self.page(&call, &input.bucket, options, encode, true).await?;
        let shown = |text: Option<String>| text.map(|text| show(&text, encode).into_owned());
        let output = ListObjectsOutput {
            name: Some(input.bucket),
            prefix: shown(Some(input.prefix.unwrap_or_default())),
            marker: shown(Some(input.marker.unwrap_or_default())),
            max_keys: Some(max),
            is_truncated: Some(found.next.is_some()),
            next_marker: shown(found.next),
            contents: None,
            common_prefixes: Some(found.common),
            delimiter: shown(input.delimiter.filter(|text| !text.is_empty())),
            encoding_type: input.encoding_type,
            request_charged: None,
        };
        listing(&call, &output)
    }

    pub(crate) async fn list_v2(
        &self,
        req: S3Request<ListObjectsV2Input>,
    ) -> S3Result<S3Response<ListObjectsV2Output>> {
        let call = Call::of(&req, "ListObjectsV2", Some(&req.input.bucket))?;
        let input = req.input;
        let after = match (input.continuation_token.as_deref(), input.start_after.as_deref()) {
            (Some(""), _) => return Err(invalid("The continuation token provided is incorrect")),
            (Some(text), _) => {
                let line = token::read(&input.bucket, text);
                ListAfter::Line(line.ok_or_else(|| invalid("The continuation token provided is incorrect"))?)
            }
            (None, None | Some("")) => ListAfter::Start,
            (None, Some(key)) => ListAfter::Key(key.to_owned()),
        };
        let max = page(input.max_keys, "max-keys", LINES_MAX)?;
        let encode = encodes(input.encoding_type.as_ref())?;
        let (prefix, delimiter) =
            (input.prefix.clone().unwrap_or_default(), input.delimiter.clone().unwrap_or_default());
        let options = ListOptions { prefix, delimiter, after, limit: usize::try_from(max).unwrap_or(0) };
        let owners = input.fetch_owner == Some(true);
        let found = self.page(&call, &input.bucket, options, encode, owners).await?;
        let next = found.next.as_deref().map(|line| token::make(&input.bucket, line));
        let shown = |text: Option<String>| text.map(|text| show(&text, encode).into_owned());
        let output = ListObjectsV2Output {
            name: Some(input.bucket),
            prefix: shown(Some(input.prefix.unwrap_or_default())),
            max_keys: Some(max),
            // Keys plus common prefixes: what a client counts pages by.
            key_count: i32::try_from(found.count).ok(),
            continuation_token: input.continuation_token,
            is_truncated: Some(found.next.is_some()),
            next_continuation_token: next,
            contents: None,
            common_prefixes: Some(found.common),
            delimiter: shown(input.delimiter.filter(|text| !text.is_empty())),
            encoding_type: input.encoding_type,
            start_after: shown(input.start_after.filter(|text| !text.is_empty())),
            request_charged: None,
        };
        listing(&call, &output)
    }

    /// Finds the page, and hands its objects over to the answer.
    async fn page(
        &self,
        call: &Arc<Call>,
        bucket: &str,
        options: ListOptions,
        encode: bool,
        owners: bool,
    ) -> S3Result<Found> {
        let bucket = self.known_bucket(call, Action::ListObjects, bucket).await?;
        let owner = owners.then(|| bucket.owner.clone());
        let print = move |page| print(&page, encode, owner.as_deref());
        let listed = self.objects.list_as(&bucket, options, print).await;
        let (found, lines) = self.confirmed(&bucket, listed).await.map_err(fault::objects)?;
        call.answer_lines(lines.into_bytes());
        Ok(found)
    }
}

/// The objects of a page as they stand in the answer, and the rest of it.
fn print(page: &Page<Listed<ObjectRow>>, encode: bool, owner: Option<&str>) -> (Found, Lines) {
    let next = page.lines.last().filter(|_| page.more).map(|line| line.name().to_owned());
    let count = page.lines.len();
    let (mut lines, mut common) = (Lines::with_capacity(count), Vec::new());
    for line in &page.lines {
        match line {
            Listed::Row(key, row) => lines.add(&show(key, encode), row, owner),
            Listed::Common(prefix) => {
                common.push(CommonPrefix { prefix: Some(show(prefix, encode).into_owned()) });
            }
        }
    }
    (Found { common, next, count }, lines)
}

fn show(text: &str, encode: bool) -> Cow<'_, str> {
    if encode { names::encode_path(text).into() } else { text.into() }
}
