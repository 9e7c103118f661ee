//! Messages that were made to exhaust a decoder. Where time is linear this takes seconds; a quarter of a million
//! squared would take minutes.

use benteng_events::{Decoded, EVENTS_MAX, Mapping, bmkg, cap, geojson, ngsi, onvif, senml, webhook};
use benteng_telemetry::Micros;

const SIZE: usize = 1 << 18;
const ARRIVED: Micros = Micros(0);

/// `start`, then `part` again and again up to a quarter of a million octets, then `end`.
fn long(start: &str, part: &str, end: &str) -> String {
    format!("{start}{}{end}", part.repeat(SIZE / part.len()))
}

/// All decoders, whatever the message is for. None may keep more than it was given, ten times over.
fn decode(text: &str) {
    let body = text.as_bytes();
    let least: Mapping = toml::from_str("source = \"/a\"\nkind = \"x\"\ntitle = \"/a\"").expect("a mapping");
    for decoded in [
        cap::decode(body),
        bmkg::decode(body),
        ngsi::decode(body, ARRIVED),
        senml::decode(body, ARRIVED),
        onvif::decode(body, "gate", ARRIVED),
        geojson::decode(body, &Mapping::petabencana_floods(), ARRIVED),
        webhook::decode(body, &least, ARRIVED),
    ] {
        assert!(decoded.events.len() <= EVENTS_MAX);
        assert!(kept(&decoded) <= 10 * text.len(), "{} octets of {}…", kept(&decoded), &text[..40]);
    }
}

fn kept(decoded: &Decoded) -> usize {
    let texts = |event: &benteng_events::Event| {
        let optional = [&event.place, &event.area, &event.geometry]
            .into_iter()
            .flatten()
            .map(String::len)
            .sum::<usize>();
        event.id.len() + event.source.len() + event.title.len() + event.payload.len() + optional
    };
    decoded.events.iter().map(texts).sum()
}

#[test]
fn xml_without_an_end_ends() {
    for (start, part, end) in [
        ("<a>", "&", "</a>"),
        ("<a>", "&x;", "</a>"),
        ("<a>", "<b/>", "</a>"),
        ("", "<a>", ""),
        ("<a ", "b='' ", "/>"),
        ("<a b='", "&x;", "'/>"),
        ("<!DOCTYPE a [", "<!ENTITY b '&c;'>", "]><a/>"),
        ("<!--", "-", ""),
        ("<a>", "<![CDATA[]]>", "</a>"),
        ("<feed>", "<entry>", ""),
        ("<alert><info><area><polygon>", "1,2 ", "</polygon></area></info></alert>"),
        ("<html><pre>", "1", ""),
        ("<html><pre>", "1 <", ""),
        ("<html><pre>", "2022/05/23 12:32:02 4 S 1 E 4 4 - x\n", ""),
    ] {
        decode(&long(start, part, end));
    }
}

#[test]
fn alerts_with_a_thousand_parts_end() {
    let head = "<alert><identifier>1</identifier><sender>a</sender><sent>2022-05-23T12:32:02Z</sent><status>Actual</status>\
                <msgType>Alert</msgType><scope>Public</scope>";
    decode(&long("<alerts>", &format!("{head}</alert>"), "</alerts>"));
    for part in [
        "<info><language>id</language></info>",
        "<info><area><areaDesc>a</areaDesc><circle>1,2 3</circle></area></info>",
        "<info><event>banjir banjir</event><expires>x</expires></info>",
    ] {
        decode(&long(head, part, "</alert>"));
    }
    let polygon = long("<info><area><polygon>", "1.5,2.5 3.5,4.5 6.5,2.5 ", "</polygon></area></info>");
    decode(&format!("{head}{polygon}</alert>"));
}

#[test]
fn json_without_an_end_ends() {
    let name = "x".repeat(SIZE / 2);
    for (start, part, end) in [
        ("", "[", ""),
        ("[", "{},", "{}]"),
        ("[", "{\"a\":1},", "{}]"),
        ("{\"a\":", "{\"a\":", ""),
        ("{\"id\":1", ",\"a\":1", "}"),
        ("{\"id\":\"", "\\u0061", "\"}"),
        (&*format!("[{{\"bn\":\"{name}\",\"bu\":\"{name}\"}},"), "{\"v\":1},", "{}]"),
        ("[{\"bn\":\"a\"},", "{\"v\":1},", "{}]"),
        (
            "{\"type\":\"Feature\",\"properties\":{\"changed\":\"2022-05-23\"},\"geometry\":{\"type\":\"MultiPoint\",\"coordinates\":[",
            "[1,2],",
            "[1,2]]}}",
        ),
    ] {
        decode(&long(start, part, end));
    }
}

#[test]
fn geometries_within_each_other_end() {
    let (open, close) = ("{\"type\":\"GeometryCollection\",\"geometries\":[".repeat(30), "]}".repeat(30));
    let points = long("{\"coordinates\":[", "[1,2],", "[1,2]],\"type\":\"MultiPoint\"}");
    decode(&format!(
        "{{\"type\":\"Feature\",\"properties\":{{\"changed\":\"2022-05-23\"}},\"geometry\":{open}{points}{close}}}"
    ));
}

#[test]
fn circles_do_not_become_polygons_without_end() {
    let head = "<alert><identifier>1</identifier><sender>a</sender><sent>2022-05-23T12:32:02Z</sent><status>Actual</status>\
                <msgType>Alert</msgType><scope>Public</scope>";
    let circles: Vec<String> = (0..11_000).map(|n| format!("<circle>1,2 3.{n}</circle>")).collect();
    decode(&format!("{head}<info><area>{}</area></info></alert>", circles.concat()));
}

#[test]
fn a_long_source_is_not_copied_into_every_event() {
    let name = "x".repeat(60_000);
    let mapping: Mapping = toml::from_str(&format!("source = '{name}'\nkind = 'x'")).expect("a mapping");
    assert_eq!(webhook::decode(b"[{},{}]", &mapping, ARRIVED).dropped(), 2);
    let noticed = b"<NotificationMessage><Topic>a</Topic><Message><Message UtcTime='1970-01-01T00:00:00Z'/>\
                    </Message></NotificationMessage>";
    assert_eq!(onvif::decode(noticed, &name, ARRIVED).dropped(), 1);
}
