//! What cameras notice: notifications of ONVIF, pushed or pulled (WS-BaseNotification).

use benteng_telemetry::{Micros, shown};

use crate::decoded::Decoded;
use crate::event::{Event, check_source, derived};
use crate::time::{Zone, iso};
use crate::xml::{self, Element};
use crate::{kind, text};

/// A time that is pushed may be so far from the arrival, an hour in microseconds: local time sent as UTC is not.
const CLOCK_MAX: u64 = 3_600_000_000;

/// What parts of topics mean. Topics are listed in the specifications of ONVIF for the services Event,
/// Analytics, Imaging and Device.
const TOPICS: [(&str, &str); 14] = [
    ("Tamper", "tampering"),
    ("GlobalSceneChange", "tampering"),
    ("ImageTooDark", "tampering"),
    ("ImageTooBright", "tampering"),
    ("ImageTooBlurry", "tampering"),
    ("Crossed", "intrusion"),
    ("ObjectsInside", "intrusion"),
    ("Loitering", "intrusion"),
    ("Motion", "motion"),
    ("LicensePlate", "vehicle"),
    ("Counting", "counting"),
    ("Audio", "sound"),
    ("Failure", "device"),
    ("DigitalInput", "sensor"),
];

/// Decodes notifications of one camera; whose they are, the caller knows by the connection.
///
/// `source` is `camera`. `kind` follows the topic: `motion`, `intrusion`, `tampering`, `sound` and so on, else
/// `camera`. `severity` is `Unknown`: a camera does not judge. The end of a motion is an event, too; the title
/// shows the values. `id` is derived from the camera's own time and the notification.
///
/// Clocks of cameras drift or begin at the year 2000. An answer to `PullMessages` tells what the clock shows, and
/// by that the time is put right. Without it, a time that is more than an hour from `arrived` is replaced by it
/// and noted.
/// Source: <https://www.onvif.org/specs/core/ONVIF-Core-Specification.pdf>, 9
pub fn decode(body: &[u8], camera: &str, arrived: Micros) -> Decoded {
    let mut out = Decoded::default();
    let Some(text) = text::read(body, &mut out) else { return out };
    let (top, fault) = xml::read(&text);
    let clock = top.find("CurrentTime").first().and_then(|clock| iso(clock.text(), Some(Zone::UTC)));
    let mut cut = 0;
    let found = top.find("NotificationMessage");
    for (at, notification) in (1..).zip(&found) {
        if notification.cut {
            cut = at;
            break;
        }
        let event = event(notification, &Camera { name: camera, arrived, clock }, at, &mut out);
        out.take(at, event);
    }
    if let Some(fault) = fault {
        out.refuse(cut, format_args!("the XML breaks off here: {fault}; what was complete before is taken"));
    } else if let Some(fault) = top.find("Fault").first() {
        let text = fault.find("Text").first().map_or("", |text| text.text());
        out.refuse(0, format_args!("the camera answers with a fault: {:?}", shown(text)));
    } else if found.is_empty() && top.find("PullMessagesResponse").is_empty() {
        out.refuse(0, "the message has no `NotificationMessage`; subscribe to the camera's events");
    }
    out
}

struct Camera<'a> {
    name: &'a str,
    arrived: Micros,
    /// What its clock shows at the arrival, if it says so.
    clock: Option<Micros>,
}

fn event(notification: &Element, camera: &Camera<'_>, at: u64, out: &mut Decoded) -> Result<Event, String> {
    check_source(camera.name)?;
    let topic = notification.get("Topic").ok_or("the notification has no `Topic`")?;
    // `wsnt:Message` holds `tt:Message`.
    let message = notification.child("Message").and_then(|message| message.child("Message"));
    let message = message.ok_or("the notification has no `Message`")?;
    let told = message.attribute("UtcTime").ok_or("`Message` has no `UtcTime`")?;
    let told = iso(told, Some(Zone::UTC))
        .ok_or_else(|| format!("`UtcTime` is {:?}, which is no time of ISO 8601", shown(told)))?;
    let happened = match camera.clock {
        // The state at the begin of a subscription may be old: only the difference counts.
        Some(clock) => Micros(camera.arrived.0.saturating_sub(clock.0 - told.0)),
        None if told.0.abs_diff(camera.arrived.0) > CLOCK_MAX => {
            out.flaw(at, "`UtcTime` is more than an hour from the arrival, which is taken instead; set the camera's clock");
            camera.arrived
        }
        None => told,
    };
    let values = message.all("Data").flat_map(|part| part.all("SimpleItem"));
    let values =
        values.filter_map(|item| Some(format!("{} {}", item.attribute("Name")?, item.attribute("Value")?)));
    let name = topic.rsplit('/').next().unwrap_or(topic);
    let payload = notification.json(&["SimpleItem", "ElementItem"])?;
    Ok(Event {
        id: derived(camera.name, told, &payload),
        source: camera.name.to_owned(),
        kind: kind_of(topic).to_owned(),
        title: [name.to_owned()].into_iter().chain(values).collect::<Vec<_>>().join(", "),
        happened,
        payload,
        ..Event::default()
    })
}

fn kind_of(topic: &str) -> &'static str {
    let listed = TOPICS.iter().find(|(part, _)| topic.contains(part)).map(|(_, kind)| *kind);
    listed.or_else(|| kind::of(topic)).unwrap_or("camera")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ARRIVED: Micros = Micros(1_700_000_000_000_000);
    const MOTION: &str = r#"<w:NotificationMessage><w:Topic>tns1:RuleEngine/CellMotionDetector/Motion</w:Topic><w:Message>
        <tt:Message UtcTime="2000-01-03T03:58:30Z" PropertyOperation="Changed"><tt:Source><tt:SimpleItem Name="Rule" Value="0"/>
        </tt:Source><tt:Data><tt:SimpleItem Name="IsMotion" Value="true"/></tt:Data></tt:Message></w:Message>
        </w:NotificationMessage>"#;

    fn pulled(notifications: &str) -> String {
        format!(
            "<E><Body><r:PullMessagesResponse><r:CurrentTime>2000-01-03T03:58:33Z</r:CurrentTime>{notifications}</r:PullMessagesResponse></Body></E>"
        )
    }

    #[test]
    fn a_clock_that_says_the_year_2000_is_put_right() {
        let decoded = decode(pulled(MOTION).as_bytes(), "gate", ARRIVED);
        let [event] = &*decoded.events else { panic!("{decoded:?}") };
        assert_eq!(event.happened, Micros(ARRIVED.0 - 3_000_000));
        assert_eq!(
            (&*event.source, &*event.kind, &*event.title),
            ("gate", "motion", "Motion, IsMotion true")
        );
        assert!(decoded.flaws.is_empty() && event.payload.contains(r#""@Name":"IsMotion""#));
        let old = pulled(&MOTION.replace("03T03:58:30", "02T03:58:30"));
        let old = decode(old.as_bytes(), "gate", ARRIVED);
        assert_eq!((old.events[0].happened.0, old.flaws.len()), (ARRIVED.0 - 86_403_000_000, 0));
        // Pushed, without the clock.
        let pushed = decode(format!("<w:Notify>{MOTION}</w:Notify>").as_bytes(), "gate", ARRIVED);
        assert_eq!((pushed.events[0].happened, pushed.flaws.len()), (ARRIVED, 1));
        assert_eq!(pushed.events[0].id, event.id);
    }

    #[test]
    fn topics_lead_to_kinds() {
        for (topic, kind) in [
            ("tns1:VideoSource/MotionAlarm", "motion"),
            ("tns1:RuleEngine/LineDetector/Crossed", "intrusion"),
            ("tns1:VideoSource/GlobalSceneChange/AnalyticsService", "tampering"),
            ("tns1:Device/HardwareFailure/StorageFailure", "device"),
            ("tnsvendor:Analytics/Fire", "fire"),
            ("tns1:Media/ProfileChanged", "camera"),
        ] {
            assert_eq!(kind_of(topic), kind, "{topic}");
        }
    }

    #[test]
    fn a_bad_notification_costs_no_good_one() {
        for (bad, at) in [
            (MOTION.replace("UtcTime", "Time"), 2),
            (MOTION.replace("Topic", "x"), 2),
            ("<w:NotificationMessage>".into(), 2),
        ] {
            let decoded = decode(pulled(&format!("{MOTION}{bad}")).as_bytes(), "gate", ARRIVED);
            assert_eq!((decoded.events.len(), decoded.refused[0].at), (1, at), "{:?}", decoded.refused);
        }
        assert!(decode(pulled("").as_bytes(), "gate", ARRIVED).refused.is_empty());
        let fault = "<E><Fault><Reason><Text>Not authorized</Text></Reason></Fault></E>";
        assert!(decode(fault.as_bytes(), "gate", ARRIVED).refused[0].why.contains("Not authorized"));
        assert!(decode(b"<E/>", "gate", ARRIVED).refused[0].why.contains("subscribe"));
    }

    proptest! {
        #[test]
        fn garbage_and_changed_notifications_never_panic(garbage: Vec<u8>, at in 0..600_usize, octet: u8, arrived: i64) {
            decode(&garbage, "", ARRIVED);
            let mut body = pulled(MOTION).into_bytes();
            let at = at % body.len();
            body[at] = octet;
            decode(&body, "gate", Micros(arrived));
        }
    }
}
