//! Whose a connection is.

use futures::FutureExt;
use futures::channel::mpsc;
use tokio::io::{AsyncWriteExt, DuplexStream, duplex};
use tokio::sync::watch;

use super::*;
use crate::address::peer;
use crate::{Clock, Mono, Standing, Wall};

const PROXY: u16 = 1;
const LINE: &[u8] = b"PROXY TCP4 192.0.2.7 192.0.2.1 4711 7400\r\n";
const CLIENT: &str = "192.0.2.7:4711";

/// A header of version 2.
fn binary(command: u8, family: u8, rest: &[u8]) -> Vec<u8> {
    let length = u16::try_from(rest.len()).expect("short").to_be_bytes();
    [b"\r\n\r\n\0\r\nQUIT\n".as_slice(), &[command, family], &length, rest].concat()
}

fn read(header: &[u8]) -> String {
    let all = [header, b"hello"].concat();
    let mut rest = all.as_slice();
    match read_header(&mut rest).now_or_never().expect("a slice does not wait") {
        Ok(client) if rest == b"hello" => client.map_or("itself".into(), |client| client.to_string()),
        Ok(_) => "too much or too little was read".into(),
        Err(error) => format!("{:?}", error.kind()),
    }
}

#[test]
fn headers_of_both_versions_name_a_client_or_the_proxy_itself() {
    let four = [192, 0, 2, 7, 192, 0, 2, 1, 0x12, 0x67, 0x1c, 0xe8];
    let six = [[0x20, 1, 0x0d, 0xb8].as_slice(), &[0; 11], &[7], &[0; 16], &four[8..]].concat();
    let longest = format!("PROXY UNKNOWN {0} {0} 65535 65535\r\n", ["ffff"; 8].join(":"));
    for (header, expected) in [
        (LINE.to_vec(), CLIENT),
        (b"PROXY TCP6 2001:db8::7 ::1 4711 7400\r\n".to_vec(), "[2001:db8::7]:4711"),
        (b"PROXY UNKNOWN\r\n".to_vec(), "itself"),
        (binary(0x21, 0x11, &four), CLIENT),
        (binary(0x21, 0x11, &[four.as_slice(), b"\x05\0\x02id"].concat()), CLIENT),
        (binary(0x21, 0x21, &six), "[2001:db8::7]:4711"),
        (binary(0x20, 0x00, &[]), "itself"),
        (binary(0x20, 0x11, &four), "itself"),
        (binary(0x21, 0x31, &[0; 216]), "itself"),
        (b"GET / HTTP/1.1\r\n".to_vec(), "InvalidData"),
        (b"PROXY TCP4 192.0.2.7 192.0.2.1 4711 7400\n".to_vec(), "InvalidData"),
        (b"PROXY TCP4 somebody 192.0.2.1 4711 7400\r\n".to_vec(), "InvalidData"),
        ([b"PROXY ".as_slice(), &[b'a'; 200]].concat(), "InvalidData"),
        (binary(0x11, 0x11, &four), "InvalidData"),
        (binary(0x21, 0x21, &four), "InvalidData"),
        (binary(0x21, 0x11, &[0; VARIABLE_MAX + 1]), "InvalidData"),
        (longest.into_bytes(), "itself"),
    ] {
        assert_eq!(read(&header), expected, "{}", header.escape_ascii());
    }
}

/// Goes on when the test says so.
#[derive(Default)]
struct Stepped(watch::Sender<Mono>);

impl Stepped {
    fn pass(&self, time: Duration) {
        self.0.send_modify(|now| *now = *now + time);
    }
}

impl Clock for Stepped {
    fn now(&self) -> Mono {
        *self.0.borrow()
    }

    fn wall(&self) -> Wall {
        Wall(0)
    }

    fn sleep_until(&self, at: Mono) -> Fut<()> {
        let mut time = self.0.subscribe();
        Box::pin(async move { drop(time.wait_for(|now| *now >= at).await) })
    }
}

/// The system's queue.
struct Backlog(mpsc::UnboundedReceiver<Accepted>);

impl Listener for Backlog {
    fn local_addr(&self) -> String {
        peer(0).to_string()
    }

    fn accept(&mut self) -> BoxFuture<'_, Result<Accepted>> {
        Box::pin(async { Ok(self.0.next().await.expect("the door outlives no test")) })
    }
}

struct Door {
    port: Port,
    clock: Arc<Stepped>,
    backlog: mpsc::UnboundedSender<Accepted>,
}

impl Door {
    fn new() -> Door {
        let ((backlog, queue), clock) = (mpsc::unbounded(), Arc::new(Stepped::default()));
        let (listener, proxies) = (Box::new(Backlog(queue)), [IpNet::from(peer(PROXY).ip())].into());
        // A host wants one. Nothing runs in it: the tests poll by themselves.
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        let host = Host { clock: clock.clone(), ..runtime.block_on(async { crate::real::host() }) };
        Door { port: Port { listener, host, proxies, awaited: FuturesUnordered::new() }, clock, backlog }
    }

    fn connect(&self, from: SocketAddr, words: &[u8]) -> DuplexStream {
        let (mut far, near) = duplex(1024);
        say(&mut far, words);
        self.backlog.unbounded_send((Box::new(near), from)).expect("it is open");
        far
    }

    /// Who comes next, if anybody does within so many seconds. Each look is given up at once.
    fn next(&mut self, seconds: u64) -> Option<String> {
        (0..10 * seconds).find_map(|_| {
            self.clock.pass(Duration::from_millis(100));
            Some(self.port.accept().now_or_never()?.expect("no error").1.to_string())
        })
    }
}

fn say(far: &mut DuplexStream, words: &[u8]) {
    assert!(matches!(far.write_all(words).now_or_never(), Some(Ok(()))));
}

fn is_closed(far: &mut DuplexStream) -> bool {
    matches!(far.read(&mut [0]).now_or_never(), Some(Ok(0)))
}

#[test]
fn i5_only_a_proxy_is_believed_and_it_must_say_whom_it_brings() {
    let mut door = Door::new();
    let _forger = door.connect(peer(2), LINE);
    assert_eq!(door.next(1), Some(peer(2).to_string()));
    let mut nameless = door.connect(peer(PROXY), b"\0\0\0\x08\x04\xd2\x16\x2f");
    assert_eq!((door.next(1), is_closed(&mut nameless)), (None, true));
    for proxy in [peer(PROXY), "[::ffff:10.0.0.1]:4000".parse().expect("an address")] {
        let _client = door.connect(proxy, LINE);
        assert_eq!(door.next(1).as_deref(), Some(CLIENT));
    }
}

#[test]
fn i7_a_proxy_that_speaks_for_itself_is_known_and_makes_no_client_so() {
    let for_itself = [binary(0x20, 0x00, &[]), b"PROXY TCP4 10.0.0.1 10.0.0.0 4000 7401\r\n".to_vec()];
    for header in for_itself {
        let mut door = Door::new();
        let strangers = door.port.host.strangers.clone();
        let standings = || {
            [peer(PROXY), CLIENT.parse().expect("an address")]
                .map(|of| strangers.reputations().rate(of).standing)
        };
        let _client = door.connect(peer(PROXY), LINE);
        assert_eq!((door.next(1).as_deref(), standings()), (Some(CLIENT), [Standing::Unknown; 2]));
        let _check = door.connect(peer(PROXY), &header);
        assert_eq!(
            (door.next(1), standings()),
            (Some(peer(PROXY).to_string()), [Standing::Known, Standing::Unknown])
        );
    }
}

#[test]
fn a_late_header_holds_nobody_up_and_is_not_lost_when_the_door_looks_away() {
    let mut door = Door::new();
    let (mut late, _other) = (door.connect(peer(PROXY), &LINE[..20]), door.connect(peer(2), b""));
    assert_eq!([door.next(1), door.next(1)], [Some(peer(2).to_string()), None]);
    say(&mut late, &LINE[20..]);
    door.clock.pass(2 * HEADER_WITHIN);
    assert_eq!(door.next(1).as_deref(), Some(CLIENT));
}

#[test]
fn i7_silent_connections_of_a_proxy_are_few_and_are_closed() {
    let mut door = Door::new();
    let mut silent: Vec<_> = (0..=AWAITED_MAX).map(|_| door.connect(peer(PROXY), b"")).collect();
    let _client = door.connect(peer(PROXY), LINE);
    assert_eq!((door.next(4), door.port.awaited.len()), (None, AWAITED_MAX));
    assert_eq!([door.next(2).as_deref(), door.next(6).as_deref()], [Some(CLIENT), None]);
    assert!(silent.iter_mut().all(is_closed));
}
