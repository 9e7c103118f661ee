//! What flows must bear: pains 17 to 22 of real exporters, garbage, truncation.

use arrow::util::display::array_value_to_string;
use proptest::prelude::*;

use super::*;

const NOW: Micros = Micros(1_766_000_000_000_000);

fn router() -> SocketAddr {
    "10.0.0.1:2055".parse().expect("an address")
}

fn bytes(words: &[u16]) -> Vec<u8> {
    words.iter().flat_map(|word| word.to_be_bytes()).collect()
}

/// An IPFIX message of sets: each its id and its words.
fn ipfix(domain: u16, sets: &[(u16, &[u16])]) -> Vec<u8> {
    let seconds = u32::try_from(NOW.0 / 1_000_000).expect("before 2106");
    let length: usize = 16 + sets.iter().map(|(_, words)| 4 + words.len() * 2).sum::<usize>();
    let mut words = vec![
        10,
        u16::try_from(length).expect("short"),
        (seconds >> 16) as u16,
        seconds as u16,
        0,
        0,
        0,
        domain,
    ];
    for (id, set) in sets {
        words.extend([*id, u16::try_from(4 + set.len() * 2).expect("short")]);
        words.extend(*set);
    }
    bytes(&words)
}

/// Template 256: source, destination, bytes in four octets.
const LAYOUT: (u16, &[u16]) = (2, &[256, 3, 8, 4, 12, 4, 1, 4]);
const FLOW: (u16, &[u16]) = (256, &[0x0a01, 1, 0x0a01, 2, 0, 500]);

/// One column of all flows, as text.
fn column(decoded: &Decoded, name: &str) -> Vec<String> {
    let Some(flows) = decoded.tables.iter().find(|table| table.table == "flows") else { return Vec::new() };
    let cells = flows.rows.column_by_name(name).expect("a column");
    (0..cells.len()).map(|at| array_value_to_string(cells, at).expect("text")).collect()
}

/// Pain 17.
#[test]
fn data_before_its_template_waits_and_is_counted() {
    let mut templates = Templates::default();
    assert!(templates.decode(router(), &ipfix(1, &[FLOW, FLOW]), NOW).is_empty());
    assert_eq!((templates.held().sets, templates.held().octets), (2, 24));
    let other: SocketAddr = "10.0.0.2:2055".parse().expect("an address");
    templates.decode(other, &ipfix(1, &[FLOW]), NOW);
    assert_eq!(templates.waiting(), [(router().ip(), 2), (other.ip(), 1)].into());
    templates.decode(other, &ipfix(1, &[LAYOUT]), NOW);
    let decoded = templates.decode(router(), &ipfix(1, &[LAYOUT]), NOW);
    assert_eq!(column(&decoded, "src"), ["10.1.0.1", "10.1.0.1"]);
    assert_eq!(templates.held(), Held::default());
    for _ in 0..70 {
        templates.decode(router(), &ipfix(2, &[FLOW]), NOW);
    }
    assert_eq!((templates.held().sets, templates.held().dropped), (64, 6));
}

/// Pain 17.
#[test]
fn templates_survive_a_restart() {
    let mut templates = Templates::default();
    templates.decode(router(), &ipfix(1, &[LAYOUT]), NOW);
    let saved = templates.save();
    let mut templates = Templates::load(&saved).expect("what was saved");
    assert_eq!(templates.decode(router(), &ipfix(1, &[FLOW]), NOW).len(), 1);
    assert!(Templates::load(&saved[..saved.len() - 1]).is_err());
    assert!(Templates::load(b"\x02").is_err());
}

/// Pain 18.
#[test]
fn domains_and_ports_do_not_share_templates_unless_a_port_has_none() {
    let mut templates = Templates::default();
    templates.decode(router(), &ipfix(1, &[LAYOUT]), NOW);
    let other: (u16, &[u16]) = (2, &[256, 3, 12, 4, 8, 4, 1, 4]);
    templates.decode(router(), &ipfix(2, &[other]), NOW);
    assert_eq!(column(&templates.decode(router(), &ipfix(1, &[FLOW]), NOW), "src"), ["10.1.0.1"]);
    assert_eq!(column(&templates.decode(router(), &ipfix(2, &[FLOW]), NOW), "src"), ["10.1.0.2"]);
    let second: SocketAddr = "10.0.0.1:9999".parse().expect("an address");
    assert_eq!(column(&templates.decode(second, &ipfix(1, &[FLOW]), NOW), "src"), ["10.1.0.1"]);
    assert_eq!(templates.held().borrowed, 1);
    templates.decode(second, &ipfix(1, &[(2, &[300, 1, 8, 4])]), NOW);
    assert!(templates.decode(second, &ipfix(1, &[FLOW]), NOW).is_empty(), "it tells its own by now");
    assert_eq!(templates.held().sets, 1);
}

/// Pain 19.
#[test]
fn the_last_definition_holds_and_an_invalid_one_removes() {
    let turned: (u16, &[u16]) = (2, &[256, 3, 12, 4, 8, 4, 1, 4]);
    let mut templates = Templates::default();
    let decoded = templates.decode(router(), &ipfix(1, &[LAYOUT, FLOW, turned, FLOW]), NOW);
    assert_eq!(column(&decoded, "src"), ["10.1.0.1", "10.1.0.2"]);
    let decoded = templates.decode(router(), &ipfix(1, &[(2, &[256, 9, 8, 4]), FLOW]), NOW);
    assert!(decoded.is_empty() && decoded.refused[0].why.contains("template 256 is dropped"));
    let decoded =
        templates.decode(router(), &ipfix(1, &[LAYOUT, (2, &[256, 0]), LAYOUT, (2, &[2, 0]), FLOW]), NOW);
    assert_eq!(decoded.len(), 1, "what waited is read once the template holds, what comes after waits");
}

/// Pain 20.
#[test]
fn sampling_told_beside_the_data_scales_it() {
    // Options template 257: scope domain (149), then 1 packet in a row, 99 not.
    let options: (u16, &[u16]) = (3, &[257, 3, 1, 149, 4, 305, 4, 306, 4]);
    let rate: (u16, &[u16]) = (257, &[0, 1, 0, 1, 0, 99]);
    let mut templates = Templates::default();
    let decoded = templates.decode(router(), &ipfix(1, &[options, rate, LAYOUT, FLOW]), NOW);
    let found =
        ["bytes", "bytes_raw", "sampling_rate", "sampling_from"].map(|name| column(&decoded, name).concat());
    assert_eq!(found, ["50000", "500", "100", "options"]);
    let mut templates = Templates::load(&templates.save()).expect("what was saved");
    assert_eq!(column(&templates.decode(router(), &ipfix(1, &[FLOW]), NOW), "bytes"), ["50000"]);
}

#[test]
fn the_way_back_is_a_flow_of_its_own() {
    let both: (u16, &[u16]) = (2, &[256, 4, 8, 4, 12, 4, 1, 4, 0x8001, 4, 0, 29305]);
    let flow: (u16, &[u16]) = (256, &[0x0a01, 1, 0x0a01, 2, 0, 500, 0, 70]);
    let decoded = Templates::default().decode(router(), &ipfix(1, &[both, flow]), NOW);
    assert_eq!(column(&decoded, "src"), ["10.1.0.1", "10.1.0.2"]);
    assert_eq!(column(&decoded, "bytes"), ["500", "70"]);
}

/// Pain 22.
#[test]
fn an_unknown_or_broken_record_of_sflow_takes_nothing_with_it() {
    let ethernet =
        bytes(&[0, 0, 0, 0, 0, 0, 0x0800, 0x4500, 40, 0, 0, 0x4006, 0, 0x0a01, 1, 0x0a01, 2, 443, 5_000]);
    let mut header = bytes(&[0, 1, 0, 1_000, 0, 4, 0, ethernet.len() as u16]);
    header.extend(&ethernet);
    header.extend([0, 0]);
    let mut sample = bytes(&[0, 7, 0, 1, 0, 64, 0, 0, 0, 0, 0, 3, 0x8000, 2, 0, 4]);
    sample.extend(bytes(&[0x00f0, 1, 0, 4, 9, 9]));
    sample.extend(bytes(&[0, 1003, 0, 4, 0, 2]));
    sample.extend(bytes(&[0, 1, 0, header.len() as u16]));
    sample.extend(&header);
    sample.extend(bytes(&[0, 1001, 0, 16, 0, 12, 0, 0, 0, 13, 0, 0]));
    let mut datagram = bytes(&[0, 5, 0, 1, 0x0a02, 9, 0, 0, 0, 1, 0, 1, 0, 2, 0x1234, 1, 0, 4, 0, 0]);
    datagram.extend(bytes(&[0, 1, 0, sample.len() as u16]));
    datagram.extend(&sample);
    let decoded = Templates::default().decode(router(), &datagram, NOW);
    assert_eq!(decoded.refused, []);
    let names =
        ["exporter", "src", "dst", "src_port", "protocol", "input", "output", "vlan", "bytes", "packets"];
    let found = names.map(|name| column(&decoded, name).concat());
    assert_eq!(found, ["10.2.0.9", "10.1.0.1", "10.1.0.2", "443", "6", "3", "", "12", "64000", "64"]);
}

#[test]
fn a_sample_of_sflow_whose_bytes_overflow_is_refused_alone() {
    let mut words = vec![0, 5, 0, 1, 0x0a02, 9, 0, 0, 0, 1, 0, 1, 0, 2];
    // Both the rate and the packet's length.
    for [high, low] in [[0xffff, 0xffff], [0, 100]] {
        words.extend([0, 1, 0, 72, 0, 7, 0, 1, high, low, 0, 0, 0, 0, 0, 3, 0, 2, 0, 1]);
        words.extend([0, 3, 0, 32, high, low, 0, 6, 0x0a01, 1, 0x0a01, 2, 0, 443, 0, 5_000, 0, 0, 0, 0]);
    }
    let decoded = Templates::default().decode(router(), &bytes(&words), NOW);
    assert_eq!(column(&decoded, "bytes"), ["10000"]);
    assert_eq!(decoded.dropped(), 1);
    assert!(decoded.refused[0].why.contains("check the rate"));
}

#[test]
fn what_is_no_flow_is_refused_with_a_reason() {
    for (datagram, words) in [
        (&b""[..], "empty"),
        (b"\0\x01\0\0", "version 1"),
        (b"\0\x05\0\x02", "cut off"),
        (b"\0\x09\0\x02", "cut off"),
        (b"\0\x0a\0\x02", "cut off"),
        (b"\0\0\0\x05\0", "cut off"),
    ] {
        let decoded = Templates::default().decode(router(), datagram, NOW);
        assert!(decoded.refused[0].why.contains(words), "{:?}", decoded.refused);
    }
}

#[test]
fn exporters_without_end_are_forgotten_in_time() {
    let mut templates = Templates::default();
    for n in 0..9_000_u16 {
        let from = SocketAddr::from(([10, 1, (n >> 8) as u8, n as u8], 7));
        templates.decode(from, &ipfix(1, &[LAYOUT, (999, &[1, 2])]), Micros(NOW.0 + i64::from(n)));
    }
    assert_eq!(templates.held().sets, 4_096);
    assert_eq!(templates.held().dropped, 9_000 - 4_096);
}

#[test]
fn one_datagram_is_bounded_work() {
    let mut templates = Templates::default();
    let hollow = [vec![256, 512, 8, 4], [1, 0].repeat(511)].concat();
    assert_eq!(templates.decode(router(), &ipfix(1, &[(2, &hollow)]), NOW).dropped(), 1);
    for _ in 0..5 {
        templates.decode(router(), &ipfix(2, &[(256, &[1; 30_000])]), NOW);
    }
    let decoded = templates.decode(router(), &ipfix(2, &[(2, &[256, 1, 8, 4])]), NOW);
    assert_eq!((decoded.len(), decoded.dropped()), (1 << 16, 1));
}

#[test]
fn withdrawn_templates_push_nobody_out() {
    let mut templates = Templates::default();
    templates.decode(router(), &ipfix(1, &[LAYOUT]), NOW);
    let wide = [vec![256, 512], [1, 4].repeat(512)].concat();
    let told_and_withdrawn = ipfix(2, &[(2, &wide), (2, &[2, 0])]);
    for _ in 0..2_100 {
        templates.decode(router(), &told_and_withdrawn, NOW);
    }
    assert_eq!(templates.decode(router(), &ipfix(1, &[FLOW]), NOW).len(), 1);
}

proptest! {
    #[test]
    fn garbage_and_truncations_never_panic(
        version in prop::sample::select(vec![5_u16, 9, 10, 0]),
        words in prop::collection::vec(prop_oneof![0..20_u16, 250..260_u16, any::<u16>()], 0..200),
        cut in 0..400_usize,
    ) {
        let mut datagram = bytes(&[version, if version == 0 { 5 } else { 600 }]);
        datagram.extend(bytes(&words));
        datagram.truncate(cut);
        let mut templates = Templates::default();
        templates.decode(router(), &ipfix(0, &[LAYOUT]), NOW);
        for _ in 0..2 {
            templates.decode(router(), &datagram, NOW);
        }
        prop_assert!(Templates::load(&templates.save()).is_ok());
    }

    #[test]
    fn every_truncation_of_a_message_reads_what_is_whole(cut in 0..100_usize) {
        let mut message = ipfix(1, &[LAYOUT, FLOW, FLOW]);
        message.truncate(cut);
        let decoded = Templates::default().decode(router(), &message, NOW);
        prop_assert_eq!(decoded.len(), cut.saturating_sub(16 + 20).min(32) / 16);
    }

    #[test]
    fn a_damaged_state_is_an_error_or_harmless(saved: Vec<u8>) {
        let mut state = vec![1];
        state.extend(saved);
        if let Ok(mut templates) = Templates::load(&state) {
            templates.decode(router(), &ipfix(1, &[LAYOUT, FLOW]), NOW);
        }
    }
}
