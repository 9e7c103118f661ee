//! Long copies. One ends when the test lets it, and the clock makes every copy a long one.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use benteng_host::{Clock, Fut, Mono, Wall};
use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use s3s::dto::{CopyObjectInput, CopyObjectOutput, CopyObjectResult};
use s3s::{S3, S3ErrorCode, S3Request, S3Response, S3Result};
use tokio::sync::Notify;

use super::{connect_on, talk, talk_on};
use crate::call::Call;
use crate::fault::fault;

/// Every sleep takes a millisecond.
struct Hasty;

impl Clock for Hasty {
    fn now(&self) -> Mono {
        Mono(Duration::ZERO)
    }

    fn wall(&self) -> Wall {
        Wall(0)
    }

    fn sleep_until(&self, _: Mono) -> Fut<()> {
        Box::pin(tokio::time::sleep(Duration::from_millis(1)))
    }
}

/// Copies until it is notified; the key says how that ends.
struct Held(Arc<Notify>);

#[async_trait::async_trait]
impl S3 for Held {
    async fn copy_object(&self, req: S3Request<CopyObjectInput>) -> S3Result<S3Response<CopyObjectOutput>> {
        let call = Call::of(&req, "CopyObject", Some("bucket"))?;
        if req.input.key == "refused" {
            for _ in 0..5 {
                Hasty.sleep_until(Hasty.now()).await;
            }
            return Err(fault(S3ErrorCode::AccessDenied, "no"));
        }
        call.begin_copy();
        self.0.notified().await;
        assert_ne!(req.input.key, "panic", "this panic belongs to the test");
        if req.input.key == "fails" {
            return Err(fault(S3ErrorCode::ServiceUnavailable, "the test says so"));
        }
        let copy_object_result = Some(CopyObjectResult::default());
        Ok(S3Response::new(CopyObjectOutput { copy_object_result, ..Default::default() }))
    }
}

/// The statuses under which requests are counted.
#[derive(Default)]
struct Counted(Mutex<Vec<String>>);

impl Recorder for Counted {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        let status = key.labels().find(|label| label.key() == "status");
        self.0.lock().expect("nobody panics").extend(status.map(|label| label.value().to_owned()));
        Counter::noop()
    }

    fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::noop()
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}

#[tokio::test]
async fn a_long_copy_is_heard_of_and_counted_as_it_ends() {
    for (key, status, document, outcome) in [
        ("good", "200", "\r\n<CopyObjectResult", "200"),
        ("fails", "200", "InternalError</Code><Message>The copy ended with ServiceUnavailable", "503"),
        ("panic", "200", "\r\n<Error><Code>InternalError", "500"),
        ("refused", "403", "<Code>AccessDenied", "403"),
    ] {
        let (counted, end) = (Counted::default(), Arc::new(Notify::new()));
        let _counting = metrics::set_default_local_recorder(&counted);
        let mut host = benteng_host::real::host();
        host.clock = Arc::new(Hasty);
        let mut stream = connect_on(host, Held(Arc::clone(&end)));
        let head = format!(
            "PUT /bucket/{key} HTTP/1.1\r\nHost: 127.0.0.1\r\nx-amz-copy-source: bucket/from\r\nConnection: close\r\n"
        );
        // Two chunks of one space each, behind the declaration.
        let mut seen = talk(&mut stream, &head, b"", "?>\r\n1\r\n \r\n1\r\n \r\n").await;
        end.notify_one();
        seen.push_str(&talk_on(&mut stream).await);
        assert!(seen.starts_with(&format!("HTTP/1.1 {status}")) && seen.contains(document), "{key}: {seen}");
        assert_eq!(seen.matches("<?xml").count(), 1, "{key}: {seen}");
        assert_eq!(seen.ends_with("\r\n0\r\n\r\n"), status == "200", "{key}: {seen}");
        assert_eq!(*counted.0.lock().expect("nobody panics"), [outcome], "{key}");
    }
}
