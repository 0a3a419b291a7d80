//! Forms, filled and sent as a browser does it: a change is made once, as it was typed, or refused with a reason.

use regex::regex;
use serde_json::json;

use super::{
    changes::{SETTINGS, confirm, found, preview, shell},
    login::log_in,
};
use crate::{
    common::{
        TestBroker, batch,
        http::{CONSOLE, Http, REGISTRY, Response},
    },
    registry::{
        cluster::until,
        security::{SASL, set_password},
    },
};

/// The request that a browser sends for the blue or red button of a page.
pub(super) struct SentForm {
    pub(super) action: String,
    pub(super) body: String,
}

impl SentForm {
    /// `typed` has the values of the visible fields that the user changes. Those of other forms on the page are not sent.
    #[track_caller]
    pub(super) fn of(page: &Response, typed: &[(&str, &str)]) -> Self {
        let button = regex!(r#"<button class="[^"]*(primary|danger)[^>]*>"#);
        let forms = regex!(r"(?s)<form.*?</form>").find_iter(&page.body);
        let form = forms.map(|it| it.as_str()).find(|it| button.is_match(it));
        let form = form.unwrap_or_else(|| panic!("no button: {}", page.text()));
        let pressed = button.find(form).expect("it has one").as_str();
        let mut fields = Vec::new();
        for tag in regex!("<input[^>]*>").find_iter(form).map(|it| it.as_str()).chain([pressed]) {
            fields.push((tag, attribute(tag, "value")));
        }
        // A browser drops the first line feed of a text area.
        let areas = regex!(r"(?s)(<textarea[^>]*>)\n?(.*?)</textarea>").captures_iter(form);
        let choices = regex!(r"(<select[^>]*>)(?:<option>[^<]*</option>)*<option selected>([^<]*)");
        for (_, [tag, text]) in areas.chain(choices.captures_iter(form)).map(|it| it.extract()) {
            fields.push((tag, unescaped(text)));
        }
        let pairs = fields.into_iter().map(|(tag, shown)| {
            let name = attribute(tag, "name");
            let new = typed.iter().find(|it| it.0 == name && attribute(tag, "type") != "hidden");
            let value = new.map_or(&*shown, |it| it.1).replace('\n', "\r\n");
            format!("{name}={}", String::from_iter(value.bytes().map(|it| format!("%{it:02x}"))))
        });
        Self { action: attribute(form, "action"), body: pairs.collect::<Vec<_>>().join("&") }
    }

    pub(super) fn send(&self, console: &Http) -> Response {
        console.submit(&self.action, &self.body)
    }
}

fn attribute(tag: &str, name: &str) -> String {
    let rest = tag.split_once(&format!(" {name}=\"")).map_or("", |it| it.1);
    unescaped(rest.split('"').next().unwrap_or_default())
}

fn unescaped(html: &str) -> String {
    let entities = [("&lt;", "<"), ("&gt;", ">"), ("&quot;", "\""), ("&amp;", "&")];
    entities.iter().fold(html.to_owned(), |text, (entity, c)| text.replace(entity, c))
}

/// Fills the form of a new record of `orders`.
fn new_record(console: &Http, typed: &[(&str, &str)]) -> SentForm {
    SentForm::of(&console.get("/change/new-record?topic=orders"), typed)
}

/// A broker with the empty topic `orders`.
fn start(properties: &[(&str, &str)]) -> TestBroker {
    let broker = TestBroker::start_with(&[properties, &[CONSOLE]].concat());
    broker.client().create_topic("orders", 1);
    broker
}

fn has_records(broker: &TestBroker, topic: &str, count: usize) -> bool {
    shell(broker, &format!("sordini get-offsets @ --topic {topic} | grep -x {topic}:0:{count}"))
}

#[track_caller]
fn assert_shows(page: &Response, part: &str) {
    assert!(page.text().contains(part), "no {part:?} in {:.3000}", page.text());
}

#[test]
fn a_second_click_writes_no_second_record_even_after_a_restart() {
    let broker = start(&[]);
    let console = broker.console();
    let confirmation =
        SentForm::of(&new_record(&console, &[("value", "once")]).send(&console), &[]);
    for _ in 0..2 {
        assert_shows(&confirmation.send(&console), "Wrote the record at offset 0 of orders-0.");
    }
    let broker = broker.restart(&[CONSOLE]);
    let page = confirmation.send(&broker.console());
    assert_shows(&page, "that change may have been made");
    assert_shows(&page, "once");
    assert!(has_records(&broker, "orders", 1));
}

#[test]
fn a_second_click_on_a_shift_shows_the_result_of_the_first() {
    let broker = start(&SETTINGS);
    broker.client().produce("orders", 0, batch(&["0", "1", "2"]));
    assert!(shell(
        &broker,
        "sordini groups @ --reset-offsets --group billing --topic orders --to-offset 0 --execute"
    ));
    let console = broker.console();
    let confirmation =
        SentForm::of(&preview(&console, "reset-offsets?group=billing&to=shift&value=1"), &[]);
    for _ in 0..2 {
        assert_shows(&confirmation.send(&console), "Reset the offsets of billing");
    }
    assert!(shell(
        &broker,
        "sordini groups @ --describe --group billing | grep -E 'orders +0 +1 '"
    ));
}

#[test]
fn a_record_is_sent_again_to_the_topic_that_the_form_has() {
    let broker = start(&[]);
    let (console, mut client) = (broker.console(), broker.client());
    client.create_topic("retries", 1);
    client.produce("orders", 0, batch(&["0"]));
    let record = console.get("/record?topic=orders&partition=0&offset=0");
    let form = console.get(&found(&record, r#"href="([^"]*)">Send again"#));
    let previewed = SentForm::of(&form, &[("to", "retries")]).send(&console);
    assert!(has_records(&broker, "orders", 1));
    assert_shows(&SentForm::of(&previewed, &[]).send(&console), "at offset 0 of retries-0");
    assert!(has_records(&broker, "orders", 1) && has_records(&broker, "retries", 1));
}

#[test]
fn a_name_that_would_have_no_effect_is_refused_with_the_form_that_works() {
    let broker = start(&[&SETTINGS[..], &[REGISTRY]].concat());
    let console = broker.console();
    let deny = "add-acl?permission=DENY&operation=WRITE";
    for (target, advice) in [
        (&*format!("{deny}&resource_name=pay&principal=User:carol+"), r#"Write "User:carol"."#),
        (&*format!("{deny}&resource_name=pay&principal=user:carol"), r#"Write "User:carol"."#),
        (
            &*format!("{deny}&resource_name=pay*&principal=User:carol"),
            "Write pay with the pattern type prefixed",
        ),
        (
            &*format!("{deny}&resource_name=pay&principal=User:carol&host=localhost"),
            "Write 127.0.0.1",
        ),
        (
            &*format!("{deny}&resource_name=pay&principal=User:carol&resource_type=GROUP"),
            "only supports",
        ),
        ("set-quota?user=User:carol&value=1024", r#"Write "carol"."#),
        ("set-quota?client=app+&value=1024", r#"Write "app"."#),
        ("set-password?user=bob+", r#"Write "bob"."#),
        (
            "set-config?type=groups&name=jobs+&key=share.auto.offset.reset&value=earliest",
            r#"Write "jobs"."#,
        ),
        ("register-schema?subject=orders-value+&schema=%22int%22", r#"Write "orders-value"."#),
        ("set-compatibility?subject=orders-value+", r#"Write "orders-value"."#),
    ] {
        let page = console.submit(&format!("/change/{target}"), "step=preview");
        assert_shows(&page, advice);
        assert_eq!(page.status, 400, "{target}");
    }
    let deny = "acls @ --add --operation write --deny-principal";
    for (command, advice) in [
        (&*format!("{deny} user:carol --topic pay"), r#"Write "User:carol"."#),
        (&*format!("{deny} User:carol --topic 'pay*'"), "Write pay with"),
        (&*format!("{deny} User:carol --topic pay --deny-host localhost"), "Write 127.0.0.1"),
        (
            "configs @ --alter --user User:carol --add-config producer_byte_rate=1024",
            r#"Write "carol"."#,
        ),
        (
            "configs @ --alter --user 'bob ' --add-config 'SCRAM-SHA-256=[password=x]'",
            r#"Write "bob"."#,
        ),
        (
            "schemas % --check --subject 'orders-value ' --file none.avsc",
            r#"Write "orders-value"."#,
        ),
    ] {
        let script = format!("! said=$(sordini {command} 2>&1) && grep -F '{advice}' <<< $said");
        assert!(shell(&broker, &script), "{command}");
    }

    // A mistake that another client has stored can be removed.
    set_password(&mut broker.client(), "bob ", "x");
    let remove = "delete-user?user=bob+";
    until("the account exists", || console.submit(&format!("/change/{remove}"), "").status == 200);
    assert_shows(&confirm(&console, remove, &preview(&console, remove)), "Deleted the user");
}

#[test]
fn the_account_of_the_nodes_is_changed_only_after_a_further_consent() {
    let broker = start(&[
        ("listeners", "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0"),
        ("inter.broker.listener.name", "SASL_PLAINTEXT"),
        ("sordini.console.security.listener", "PLAINTEXT"),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-512"),
        ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-512"),
        (
            "listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config",
            "org.apache.kafka.common.security.scram.ScramLoginModule required username=nodes password=geheim;",
        ),
    ]);
    let console = broker.console();
    for user in ["nodes", "bob"] {
        set_password(&mut broker.client(), user, "geheim");
    }
    let warning = "The nodes use this account.";
    until("the accounts exist", || {
        console.submit("/change/delete-user?user=bob", "").status == 200
    });
    for target in ["delete-user?user=bob", "set-password?user=nodes&mechanism=SCRAM-SHA-256"] {
        assert!(!preview(&console, target).text().contains(warning), "{target}");
    }
    for target in ["set-password?user=nodes", "delete-user?user=nodes"] {
        let mut page = preview(&console, target);
        until(target, || {
            page = preview(&console, target);
            page.text().contains(warning)
        });
        let as_usual = SentForm::of(&page, &[("name", "nodes"), ("secret", "new")]);
        assert_shows(&as_usual.send(&console), "Nothing was changed");
    }
    let target = "delete-user?user=nodes";
    assert_shows(&confirm(&console, target, &preview(&console, target)), "Deleted the user");
}

#[test]
fn the_preview_shows_each_header_and_the_form_gives_back_what_was_typed() {
    let broker = start(&[]);
    let console = broker.console();
    let headers = "Content-Type: application/json\nnote=a \nnone";
    let typed = new_record(&console, &[("value", "\nfirst\u{202e}"), ("headers", headers)]);
    let previewed = typed.send(&console);
    assert_shows(&previewed, r#""Content-Type" = "application/json" "note" = "a " "none" = null"#);

    let SentForm { action, body } = SentForm::of(&previewed, &[]);
    let edit = body.replace("step=%61%70%70%6c%79", "step=edit");
    assert_eq!(SentForm::of(&console.submit(&action, &edit), &[]).body, typed.body);
    assert_shows(&console.submit(&action, &body), "Wrote the record");
    let stored = console.get("/record?topic=orders&partition=0&offset=0");
    assert_shows(&stored, "Content-Type application/json");
}

#[test]
fn a_form_that_is_sent_after_the_login_has_ended_is_shown_again() {
    let broker = start(&SASL);
    let account = "user=alice&password=geheim";
    // Sends the form with an ended login, and logs in on the page that follows.
    let send_late = |ended: &Http, form: &SentForm| {
        ended.call("POST", "/logout", "");
        let login = form.send(ended);
        assert_shows(&login, "Your login has ended.");
        let login = SentForm::of(&login, &[("user", "alice"), ("password", "geheim")]);
        let accepted = broker.console().call("POST", &login.action, &login.body);
        let alice = log_in(&broker, account).expect("it is right");
        (alice.get(accepted.header("Location").expect("a redirect")), alice)
    };
    let alice = log_in(&broker, account).expect("it is right");
    let (page, alice) = send_late(&alice, &new_record(&alice, &[("value", "typed with care")]));
    assert_shows(&page, "typed with care");
    let (page, alice) = send_late(&alice, &SentForm::of(&page, &[]));
    assert_shows(&page, "Nothing was changed, because your login had ended.");
    assert!(has_records(&broker, "orders", 0));

    let confirmation = SentForm::of(&page, &[]);
    assert_shows(&confirmation.send(&alice), "Wrote the record at offset 0");
    assert_shows(&send_late(&alice, &confirmation).0, "Wrote the record at offset 0");
    assert!(has_records(&broker, "orders", 1));
}

#[test]
fn a_large_record_is_written_or_else_can_be_edited() {
    let broker = start(&[]);
    let console = broker.console();
    broker.client().create_topic_with("small", 1, &[("max.message.bytes", "1000")]);
    let write = |topic: &str, size: usize| {
        let value = "{\"a\":1},\n".repeat(size / 9);
        let form = new_record(&console, &[("topic", topic), ("value", &value)]);
        (SentForm::of(&form.send(&console), &[]).send(&console), form)
    };
    assert_shows(&write("orders", 900_000).0, "Wrote the record at offset 0");
    let (refusal, form) = write("small", 2000);
    assert_shows(&refusal, "The change was refused.");
    let again = console.get(&found(&refusal, r#"href="([^"]*)">Edit"#));
    assert_eq!(SentForm::of(&again, &[]).body, form.body);
}

#[test]
fn the_refusal_of_a_schema_names_the_field_and_the_page_marks_it() {
    let broker = start(&[REGISTRY]);
    let order = |kind: &str| {
        let fields = json!([{"name": "total", "type": kind}, {"name": "item", "type": "string"}]);
        json!({"type": "record", "name": "Order", "fields": fields}).to_string()
    };
    broker.registry().register("orders-value", "AVRO", &order("long"));
    let (console, new) = (broker.console(), order("string"));
    let form = console.get("/change/register-schema?subject=orders-value");
    let page = SentForm::of(&form, &[("schema", &new)]).send(&console);
    assert_shows(&page, "in the field Order.total (reader type: STRING");
    assert_eq!(page.body.matches("<mark>").count(), 1);
    assert_eq!(found(&page, "<mark>([^<]*)").trim(), r#""name": "total","#);
    for action in ["check", "register"] {
        let command =
            format!("sordini schemas % --{action} --subject orders-value --type AVRO --file -");
        assert!(shell(
            &broker,
            &format!("{command} <<< '{new}' 2>&1 | grep '^  The .* field Order.total'")
        ));
    }
    let body = json!({"schema": new}).to_string();
    let check = broker.registry().call(
        "POST",
        "/compatibility/subjects/orders-value/versions?verbose=true",
        &body,
    );
    let form = regex!(
        r"^\{errorType:'TYPE_MISMATCH', description:'.*\(path '/fields/0/type'\)', additionalInfo:'.*'\}$"
    );
    assert!(form.is_match(check.json()["messages"][0].as_str().expect("a text")), "{check:?}");
}
