"""The web UI without a cluster: recordings, bad files, translations, accessibility and layouts."""

import functools
import http.server
import re
import threading

import pytest
import web
import web_recordings as rec
from cluster import ROOT
from web import button, expect, lane

pytestmark = pytest.mark.slow


class Assets(http.server.SimpleHTTPRequestHandler):
    def do_GET(self):
        if self.path.startswith("/v1/"):
            self.send_response(204)
            self.end_headers()
        else:
            super().do_GET()

    def log_message(self, *_):
        pass


@pytest.fixture(scope="module")
def visit():
    handler = functools.partial(Assets, directory=web.ASSETS)
    with web.chromium() as browser, http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield functools.partial(web.visit, browser, f"http://127.0.0.1:{server.server_port}/")
        server.shutdown()


@pytest.fixture(scope="module")
def page(visit):
    with visit() as opened:
        yield opened


def choose(page, name, text):
    page.set_input_files("#file", {"name": name, "mimeType": "text/plain", "buffer": text.encode()})


def load(page, records):
    text = rec.lines(records)
    if page.locator("#past").count():
        page.click("#past button")
    choose(page, "incident.jsonl", text)
    expect(page.locator("#past")).to_contain_text("incident.jsonl")


def seek(page, tick):
    page.get_by_role("slider").fill(str(tick))


def test_a_recording_shows_the_state_at_each_time(page):
    load(page, rec.incident())
    expect(page.locator("#health")).to_contain_text("healthy")
    expect(page.locator("#groups td")).to_contain_text(["billing", "Stable", "2", "14"])
    expect(page.locator("#fetchers td")).to_have_text(["1 → 3 #0", "1", "–", "2.5 MB/s", "Unknown wait 65%"])
    expect(button(page, "Break Broker 1")).to_be_disabled()

    seek(page, 8)
    expect(page.locator("#health")).to_contain_text("1 partition is waiting for a follower")
    expect(page.locator(".leo b")).to_have_text(["52", "48", "52"])
    expect(page.locator(".watermark-label")).to_have_text("High watermark 48")
    assert "".join(lane(page, 1).locator(".cell text").all_text_contents()).endswith("55666666677777")
    expect(lane(page, 1).locator(".uncommitted")).to_have_count(4)
    expect(lane(page, 2)).to_contain_text("4 behind · Paused")
    expect(page.locator(".countdown")).to_have_text("Fenced in 2.0–3.0 s")
    seek(page, 12)
    expect(page.locator(".countdown")).to_have_text("Fenced in 1.0–2.0 s")

    seek(page, 16)
    expect(page.locator(".who .badge")).to_have_text(["Leader", "Out of sync", "In sync"])
    expect(page.locator(".lane.stale")).to_contain_text("4.0 s ago")
    expect(page.locator("#events")).to_contain_text("ISR of orders-0 shrank to 1, 3")
    expect(page.locator(".prediction b")).to_contain_text(["Met", "Missed"])
    expect(page.locator("#groups")).not_to_contain_text("billing")


def test_playing_and_scrubbing_back_show_the_same(page):
    load(page, rec.incident()[:4])
    button(page, "Play").click()
    expect(page.get_by_role("slider")).to_have_value("3")
    played = page.inner_text("main")
    load(page, rec.incident())
    seek(page, 16)
    assert page.inner_text("main") != played
    seek(page, 3)
    assert page.inner_text("main") == played


def test_a_trimmed_recording_saves_and_seeks_across_checkpoints(page):
    updates = [
        rec.update(tick, groups={f"g{tick - 1}": None} | rec.group(f"g{tick}")) for tick in range(1, 700)
    ]
    load(page, [rec.snapshot(), *updates])
    page.evaluate("async () => (await import('./store.js')).recording().trim(130_000)")
    with page.expect_download() as download:
        button(page, "Save recording").click()
    choose(page, "saved", download.value.path().read_text())
    expect(page.locator("#past")).to_contain_text("saved")
    for tick in (499, 0, 201, 200, 199):
        seek(page, tick)
        expect(page.locator("#groups summary")).to_have_text([f"g{200 + tick}"])
        expect(page.locator(".leo b")).to_have_text(["48"] * 3)


def test_gaps_are_named_and_unknown_records_are_skipped(page):
    load(
        page, [rec.snapshot(groups=rec.group("old"), future={"a": 1}), {"type": "future"}, rec.snapshot(4000)]
    )
    seek(page, 100)
    expect(page.locator("#past")).to_contain_text("Nothing was recorded")
    button(page, "Play").click()
    expect(page.locator("#groups")).to_contain_text("No consumer groups")


def test_a_follower_sampled_before_its_leader_is_not_drawn_below_the_high_watermark(page):
    early = rec.replica(2, 49, 49, leader_sees=50)
    damaged = rec.replica(3, 20, 20, leader_sees=50, cause="offline")
    load(page, [rec.snapshot(details={"orders:0": {"replicas": [rec.replica(1, 50, 50), early, damaged]}})])
    expect(page.locator(".leo b")).to_have_text(["50", "50", "20"])


def test_a_held_straggler_counts_down(page):
    held = rec.replica(3, 48, 48, cause="held", held_until_ms=rec.START + 5000)
    details = {"orders:0": {"replicas": [rec.replica(1, 48, 48), rec.replica(2, 48, 48), held]}}
    partitions = {"orders:0": rec.partition(status="under_replicated", isr=[1, 2])}
    load(page, [rec.snapshot(partitions=partitions, details=details), *map(rec.update, range(1, 5))])
    expect(lane(page, 3).locator(".badge")).to_have_text("Held out")
    expect(lane(page, 3).locator(".status")).to_have_text("StragglerHold ends in 5.0 s")
    seek(page, 4)
    expect(page.locator(".countdown")).to_have_text("Hold ends in 4.0 s")


def test_the_explain_dialog_is_chinese_until_the_original_is_opened(visit):
    details = verdict("isr_too_small", "refused")
    details["verdict"] |= {"text": "The write is refused.", "details": ["The leader is broker 1."]}
    with visit(locale="zh") as page:
        load(page, [rec.snapshot(details={"orders:0": details})])
        button(page, "诊断").click()
        expect(page.locator("dialog")).to_contain_text("写入会立即被拒绝")
        assert "The " not in page.inner_text("dialog")
        page.click("dialog summary")
        assert "The leader is broker 1." in page.inner_text("dialog")


@pytest.mark.parametrize(
    ("locale", "opener", "shown"),
    [("en", "Explain", ["nothing is stored", "with few retries"]), ("zh", "诊断", ["ISR 太小。"])],
)
def test_the_explain_dialog_of_a_refusal_is_complete_in_each_language(visit, locale, opener, shown):
    details = verdict("isr_too_small", "refused")
    details["verdict"] |= {"zh": "ISR 太小。", "clients": [["Java", "NOT_ENOUGH_REPLICAS with few retries"]]}
    with visit(locale=locale) as page:
        load(page, [rec.snapshot(details={"orders:0": details})])
        button(page, opener).click()
        text = page.inner_text("dialog")
        assert all(part in text for part in shown), text
        assert ("with few retries" in text) == (locale == "en")


def verdict(cause, outcome):
    row = {"cause": cause, "outcome": outcome, "text": cause, "details": [], "clients": [], "commands": []}
    return {"replicas": [rec.replica(1, 48, 48)], "verdict": row}


def test_the_page_opens_on_the_worst_partition_and_the_headline_names_it(page):
    leaderless = rec.partition(partition=1, status="no_leader", leader=None, isr=[])
    partitions = {"orders:0": rec.partition(), "orders:1": leaderless}
    details = {"orders:0": verdict("nothing", "accepted"), "orders:1": verdict("no_leader", "unsent")}
    load(page, [rec.snapshot(meta=rec.health("no_leader"), partitions=partitions, details=details)])
    expect(page.locator(".partition h2").first).to_have_text("orders-1")
    expect(page.locator("#writes")).to_contain_text(
        "A write would failorders-1 · acks=all · The partition has no"
    )


def test_a_write_that_was_not_checked_neither_fails_nor_succeeds(page):
    load(page, [rec.snapshot(details={"orders:0": verdict("not_checked", "unknown")})])
    expect(page.locator("#writes.idle")).to_contain_text("orders-0 · acks=all · Not checked, because")
    button(page, "Explain").click()
    expect(page.locator("dialog .notice.idle")).to_contain_text("Not checked, because")
    page.keyboard.press("Escape")


@pytest.mark.parametrize(("kind", "lost"), [("unsynced", "Unsynced"), ("possible", "Acknowledged")])
def test_the_loss_that_an_election_risks_is_named(page, kind, lost):
    load(page, [rec.snapshot(meta=rec.headlines({"kind": kind, "leader": 1}))])
    expect(page.locator("#loss strong")).to_have_text(f"{lost} records may have been lost")
    expect(page.locator("#loss p")).to_contain_text("roker 1 leads orders-0")


@pytest.mark.parametrize(
    ("lost", "offsets", "shown"),
    [
        (23, [12, 13, *range(15, 35), 14], "12–34"),
        (3, [22, 22, 30], "22, 30"),
        (10, list(range(0, 20, 2)), "0, 2, 4, 6, 8, 10, 12, 14 and 2 more"),
        (250, list(range(200)), "0–199 and 50 more"),
    ],
)
def test_lost_offsets_are_ascending_ranges_that_say_what_they_leave_out(page, lost, offsets, shown):
    load(page, [rec.snapshot(meta=rec.producer(lost=lost, lost_offsets=offsets))])
    expect(page.locator("#loss p")).to_have_text(f"They are no longer in orders-0. Offsets: {shown}")
    assert page.inner_text("#lost").endswith(f"Offsets {shown}")


def test_a_single_truncated_offset_is_no_range(page):
    cut = rec.event(0, "truncation", topic="orders", partition=0, node=2, to=48) | {"from": 49}
    load(page, [rec.snapshot(events={1: cut})])
    expect(lane(page, 2).locator("s")).to_have_text("48")


def test_failed_writes_share_a_row_only_if_they_share_their_cause(page):
    failures = [("follower_silent", "Broker 2 is down.")] * 2 + [(None, "First."), (None, "Second.")]
    writes = {
        number: rec.write(number, "REQUEST_TIMED_OUT", cause=cause, reason=reason)
        for number, (cause, reason) in enumerate(failures, 1)
    }
    load(page, [rec.snapshot(meta=rec.producer(), writes=writes)])
    stored = "The record may be stored, and committed later."
    rows = [f"{stored} Write #4: Second.", f"{stored} Broker 2 is down."]
    expect(page.locator(".write-runs li > div")).to_have_text(rows)


def test_a_refused_write_says_that_it_is_not_stored(page):
    writes = {1: rec.write(1, "NOT_ENOUGH_REPLICAS", reason="The ISR is too small.")}
    load(page, [rec.snapshot(meta=rec.producer(), writes=writes)])
    expect(page.locator(".write-runs li > div")).to_have_text(
        "Refused, and not stored. The ISR is too small."
    )


def test_each_loss_has_a_headline_with_its_complete_ranges(page):
    confirmed = {
        "kind": "confirmed",
        "lost": 414,
        "lost_ranges": [{"first": 85, "last": 498, "records": 414}],
    }
    load(
        page,
        [rec.snapshot(meta=rec.headlines(confirmed, {"kind": "possible", "topic": "other", "leader": 1}))],
    )
    possible = "Unclean election: broker 1 leads other-0"
    expect(page.locator("#loss p")).to_have_text(
        ["They are no longer in orders-0. Offsets: 85–498 ", possible]
    )
    button(page.locator("#loss"), "Dismiss").first.click()
    expect(page.locator("#loss p")).to_have_text([possible])


def test_the_partition_of_a_stopped_producer_stays_although_another_is_worse(page):
    partitions = {"orders:0": rec.partition(), "lab:0": rec.partition(topic="lab", status="below_min_isr")}
    details = {key: verdict("nothing", "accepted") for key in partitions}
    load(page, [rec.snapshot(meta=rec.producer(running=False), partitions=partitions, details=details)])
    expect(page.locator(".partition h2")).to_have_text("orders-0")


def test_a_step_leads_to_the_run_that_is_shown(page):
    def at(tick, status, step):
        return rec.update(tick, meta={"scenario": {"name": "a", "status": status, "step": step, "notes": []}})

    def run(start):
        return [*(at(start + step, "running", step) for step in range(3)), at(start + 3, "passed", 2)]

    # The second run is replaced by the third while it runs.
    load(page, [rec.snapshot(), *run(1), *run(5)[:3], *run(8)])
    for shown, expected in [(4, 2), (7, 6), (11, 9)]:
        seek(page, shown)
        button(page, "Step 2").click()
        expect(page.get_by_role("slider")).to_have_value(str(expected))


def test_the_total_of_predictions_says_when_it_omits_actions(page):
    load(page, [rec.snapshot(actions=rec.pause("met"))])
    expect(page.locator("#predictions .panel-head")).to_have_text("PredictionsMet 1")
    latest = {number: rec.pause("met")[1] | {"id": number} for number in range(2, 22)}
    load(page, [rec.snapshot(actions=latest)])
    expect(page.locator("#predictions .panel-head")).to_have_text("PredictionsLast 20 actionsMet 20")


def test_neither_an_action_nor_a_fencing_hides_an_unclean_election_on_the_timeline(page):
    events = {
        1: rec.event(1, "fencing", broker=2, silent_ms=9000),
        2: rec.event(1, "election", topic="orders", partition=0, to=1, leader_epoch=7, unclean=True),
    }
    load(page, [rec.snapshot(), rec.update(1, events=events, actions=rec.pause("met")), rec.update(4)])
    action = page.locator(".markers .action-mark").bounding_box()
    election = page.locator(".markers .marker", has_text="U").bounding_box()
    assert action["y"] + action["height"] <= election["y"]


@pytest.mark.parametrize("locale", ["en", "zh"])
def test_an_event_of_an_unknown_kind_is_shown_by_its_text(visit, locale):
    with visit(locale=locale) as page:
        load(page, [rec.snapshot(events={1: rec.event(0, "novel", text="Something new has happened")})])
        page.check("#events [type=checkbox]")
        expect(page.locator("#events li p")).to_have_text("Something new has happened")
        assert "novel" not in page.inner_text("#events")


def test_the_chinese_explain_dialog_does_not_call_a_lagging_follower_in_sync(visit):
    details = verdict("link_cut", "times_out")
    details["replicas"] += [rec.replica(2, 25, 25, cause="link_cut"), rec.replica(3, 48, 48)]
    with visit(locale="zh") as page:
        load(page, [rec.snapshot(details={"orders:0": details})])
        button(page, "诊断").click()
        expect(page.locator("dialog dd")).to_have_text(["Leader", "仍在 ISR 中 · 链路中断", "已同步"])


@pytest.mark.parametrize("width", [1280, 1366, 1400])
def test_the_top_bar_of_a_laptop_has_one_line(visit, width):
    with visit(viewport={"width": width, "height": 720}) as page:
        load(page, [rec.snapshot()])
        title, preferences = (page.locator(it).bounding_box() for it in ("h1", ".preferences"))
        assert preferences["y"] < title["y"] + title["height"]


def test_the_warning_about_a_file_ends_with_its_replay(page):
    choose(page, "cut.jsonl", rec.lines(rec.incident())[:-20])
    expect(page.get_by_role("alert")).to_contain_text("is cut off")
    page.click("#past button")
    expect(page.get_by_role("alert")).to_have_count(0)


def test_a_recording_without_headlines_keeps_its_warnings_and_gives_no_all_clear(page):
    """Release 0.7.0 has recorded neither headlines, nor what it had read back, nor a scenario's text."""
    run = {"name": "min-isr", "status": "passed", "step": 2, "notes": []}
    election = rec.event(2, "election", topic="orders", partition=0, to=1, leader_epoch=7, unclean=True)
    records = [
        rec.snapshot(meta=rec.producer() | {"scenario": run}, writes={1: rec.write(1, "ok")}),
        rec.update(1, writes={2: rec.write(2, "NOT_ENOUGH_REPLICAS")}),
        rec.update(2, events={1: election}),
        rec.update(4, writes={3: rec.write(3, "ok"), 4: rec.write(4, "pending")}),
    ]
    load(page, records)
    expect(page.locator("#writes.idle")).to_contain_text("no summary")
    expect(page.locator("#producer .panel-head .badge").last).to_have_text("Losses not checked")
    expect(page.locator(".steps button")).to_have_text(["Step 1", "Step 2", "Step 3"])
    expect(page.locator("#scenario")).to_contain_text("does not hold the scenario's text")
    seek(page, 2)
    expect(page.locator("#writes.bad")).to_contain_text("Writes fail: NOT_ENOUGH_REPLICAS")
    expect(page.locator("#loss .bad")).to_contain_text("may have been lost")
    seek(page, 4)
    expect(page.locator("#writes.warn")).to_contain_text("Writes are waiting")


@pytest.mark.parametrize("locale", ["en", "zh"])
def test_a_small_projector_shows_three_logs_below_the_notice_and_a_loss(visit, locale):
    record = rec.snapshot(meta=rec.producer(lost=3, lost_offsets=[4, 5, 6]))
    record["tables"]["meta"]["cluster"]["bootstrap"] = [["PLAINTEXT", "127.0.0.1:9092"]]
    with visit(viewport={"width": 1280, "height": 720}, locale=locale) as page:
        load(page, [record])
        page.click("#projector")
        expect(page.locator("#loss")).to_be_in_viewport(ratio=1)
        third = lane(page, 3).bounding_box()
        assert third["y"] + third["height"] <= page.locator("#timeline").bounding_box()["y"]


BAD_FILES = {
    "it contains no records": "\n",
    "on line 1, the text is not valid JSON": "\x89PNG\x00",
    "on line 17, the text is not valid JSON": rec.lines(rec.incident())[:-20] + "\n",
    "the field type is missing": "null",
    "an update comes before the first snapshot": rec.lines([rec.update(0)]),
    "the format version is 2": rec.lines([rec.snapshot() | {"version": 2}]),
    "the field time_ms": rec.lines([rec.snapshot() | {"time_ms": 1e30}]),
    "the field nodes is": rec.lines([rec.snapshot(nodes=[])]),
    "the field partitions.a:0.isr": rec.lines([rec.snapshot(partitions={"a:0": rec.partition(isr="1")})]),
}


def test_a_bad_file_is_explained_and_changes_nothing(page, tmp_path):
    load(page, rec.incident())
    before = page.inner_text(".dashboard")
    for problem, text in BAD_FILES.items():
        choose(page, "bad.txt", text)
        expect(page.get_by_role("alert")).to_contain_text(re.compile(f"Cannot open bad.txt: .*{problem}"))
    with open(tmp_path / "huge", "wb") as huge:
        huge.truncate(65 << 20)
    page.set_input_files("#file", huge.name)
    expect(page.get_by_role("alert")).to_contain_text("larger than 64 MiB")
    assert page.inner_text(".dashboard") == before


def test_a_cut_off_file_opens_with_a_warning(page):
    choose(page, "cut", rec.lines(rec.incident())[:-20])
    expect(page.get_by_role("alert")).to_contain_text("cut off in line 17")
    expect(page.get_by_role("slider")).to_have_attribute("max", "15")


def test_skipped_lines_are_named_with_any_line_end(page):
    text = rec.lines([rec.snapshot(), {"type": "updat"}, {"type": "future"}])
    choose(page, "edited", text.replace("\n", "\r"))
    expect(page.get_by_role("alert")).to_contain_text(
        "2 records of an unknown type in edited, starting at line 2"
    )


def test_the_stream_explains_a_rejection_and_follows_a_new_cluster(visit):
    def serve(record):
        response.update(status=200, content_type="text/event-stream", body=f"data: {rec.lines([record])}\n")

    response = {"status": 429, "body": '{"error": "too many viewers"}'}
    with visit(tolerate="429") as page:
        page.route("**/v1/live", lambda route: route.fulfill(**response))
        expect(page.locator("#health")).to_contain_text("too many viewers")
        serve(rec.snapshot())
        expect(page.locator("#nodes")).to_be_visible()
        expect(page.locator("#health")).not_to_contain_text("too many viewers")
        serve(rec.snapshot(8))
        expect(page.get_by_role("slider")).to_have_attribute("max", "8")
        fresh = rec.snapshot(16)
        fresh["tables"]["meta"]["cluster"]["id"] = "another"
        serve(fresh)
        expect(page.get_by_role("slider")).to_have_attribute("max", "0")


def test_user_text_stays_text(page):
    name = "<img src=x>\u202e\x07{n}"
    groups = rec.group(name) | rec.group("__proto__") | rec.group("x" * 5000)
    load(page, [rec.snapshot(groups=groups, events={1: rec.event(0, "topic_created", topic=name)})])
    shown = r"<img src=x>\u202e\u0007{n}"
    expect(page.locator("#groups summary")).to_have_text([shown, "__proto__", "x" * 200 + "…"])
    expect(page.locator("#events")).to_contain_text(shown)
    expect(page.locator("main img")).to_have_count(0)


def test_a_step_before_its_cause_is_marked_and_reduced_motion_is_respected(page):
    times = {"received": 0, "replicated": 100, "fetched_by": 300}
    steps = [
        {"step": step, "after_us": us, "node": "", "text": "", "follower": 2} for step, us in times.items()
    ]
    load(page, [rec.snapshot(meta={"trace": {"write": 1, "complete": True, "end": [], "steps": steps}})])
    expect(page.locator(".trace p")).to_have_text(
        ["Leader receives", "Broker 2 appendsClocks differ", "Broker 2 fetches"]
    )
    expect(page.locator("#trace")).to_contain_text("its outcome is not checked")
    button(page, "Slow motion").click()
    expect(page.locator(".span span").last).to_have_css("animation-timing-function", "linear")
    page.emulate_media(reduced_motion="reduce")
    expect(page.locator(".span span").last).to_have_css("animation-timing-function", "steps(1)")


def test_a_trace_shows_offsets_refusals_and_silent_brokers_in_both_languages(visit):
    english = {"node": "broker 1", "text": "an English sentence", "after_us": 0}
    steps = [
        english | {"step": "refused", "error": "INVALID_RECORD", "why": "the record has no key"},
        english | {"step": "appended", "offset": 5},
    ]
    lacking = [{"broker": 3, "state": "not_fetched"}]
    batches = [
        {"outcome": "refused", "broker": 1, "error": "INVALID_RECORD", "count": 1},
        {"outcome": "appended", "offset": 5, "progress": "uncommitted", "lacking": lacking},
    ]
    trace = {"write": 1, "complete": False, "end": ["An English conclusion."], "steps": steps}
    with visit() as page:
        load(page, [rec.snapshot(meta={"trace": trace | {"batches": batches, "silent": [{"broker": 3}]}})])

        expect(page.locator(".trace p")).to_have_text(["Leader rejects", "Leader appends @5"])
        expect(page.locator("#trace .footnote")).to_have_text(
            [
                "Broker 1 refused 1 batch with INVALID_RECORD, without an append.",
                "Offset 5 is not committed. Broker 3 has not fetched it.",
                "No response from broker 3, so steps may be missing.",
                "the record has no key",
            ]
        )

        button(page, "中文").click()
        expect(page.locator("#trace .footnote:visible")).to_have_text(
            [
                "Broker 1 以 INVALID_RECORD 拒绝了 1 个批次，未追加。",
                "Offset 5 尚未提交。Broker 3 尚未拉取它。",
                "Broker 3 没有响应，因此可能缺少步骤。",
            ]
        )
        assert "English" not in page.locator("#trace").inner_html()


def test_a_large_cluster_keeps_the_page_small_and_searchable(page):
    load(page, rec.large())
    assert page.locator("*").count() < 1500
    expect(lane(page, 2)).to_contain_text("8,000,000 behind")
    expect(page.locator(".legend")).to_contain_text("1 cell = 500,000 offsets")
    names = page.locator("#partitions td button")
    expect(names.first).to_have_text("orders-3000")
    button(page, "Keep this partition on the page").click()
    page.fill("#search", "ORDERS-3332")
    names.click()
    expect(page.locator(".partition h2")).to_have_text(["orders-3332", "orders-0"])
    page.fill("#search", "")


def test_phone_projector_and_print_layouts(visit):
    with visit(viewport={"width": 360, "height": 740}) as page:
        load(page, rec.incident())
        seek(page, 8)
        assert page.locator("#replicas").bounding_box()["y"] < page.locator("#nodes").bounding_box()["y"]
        for width in (360, 700, 900, 1200, 1920):
            page.set_viewport_size({"width": width, "height": 900})
            assert page.evaluate("document.documentElement.scrollWidth") <= width
        height = lane(page, 1).bounding_box()["height"]
        button(page, "Projector view").click()
        assert lane(page, 1).bounding_box()["height"] > 1.4 * height

        button(page, "Dark theme").click()
        page.emulate_media(media="print")
        expect(page.locator("body")).to_have_css("color", "rgb(0, 0, 0)")
        expect(page.get_by_text("Cluster test-cluster at 2025-12-24T20:26:42")).to_be_visible()
        expect(page.locator(".lab-tools")).to_be_hidden()
        expect(lane(page, 2)).to_be_visible()


def test_language_and_theme_follow_the_browser_until_chosen(visit):
    with visit(locale="zh-CN", color_scheme="dark") as page:
        load(page, rec.incident())
        seek(page, 16)
        expect(page.locator("#events")).to_contain_text("orders-0 的 ISR 收缩为 1, 3")
        expect(page.locator("#predictions")).to_contain_text("Broker 2 被隔离。")
        expect(page.locator("html")).to_have_css("color-scheme", "dark")
        web.assert_accessible(page)
        button(page, "English").click()
        button(page, "Dark theme").click()
        page.reload()
        expect(page.locator("#health")).to_contain_text("No connection")
        expect(page.locator("html")).to_have_css("color-scheme", "light")


def variants(path, name):
    """The snake_case variant names of a Rust enum."""
    body = re.search(rf"enum {name} {{(.*?)\n}}", (ROOT / path).read_text(), re.DOTALL)[1]
    return {
        re.sub(r"\B([A-Z])", r"_\1", it).lower() for it in re.findall(r"^    ([A-Z]\w+)", body, re.MULTILINE)
    }


def test_both_languages_cover_every_message_and_server_code(page):
    en, zh = (page.evaluate(f"async () => (await import('./text/{it}.js')).{it}") for it in ("en", "zh"))
    assert en.keys() == zh.keys()
    for key in en:
        assert set(re.findall(r"{(\w+)}", en[key])) == set(re.findall(r"{(\w+)}", zh[key])), key
    assert zh["page.replication"] != zh["copy"]

    risks = (ROOT / "diagnostics/explain/src/statement/client_risk.rs").read_text()
    warnings = re.findall(r'=> "([a-z0-9_]+)",', risks)
    assert len(warnings) >= 9
    assert {f"{group}.{code}" for code in warnings for group in ("warning", "advice")} <= zh.keys()

    for path, name, groups in [
        ("broker/src/event.rs", "NodeEvent", ["event"]),
        ("core/control/src/event.rs", "ControlEvent", ["event", "change"]),
        ("core/replication/src/event.rs", "ReplicaEvent", ["event", "change"]),
        ("core/log-manager/src/event.rs", "LogEvent", ["event", "change"]),
        ("diagnostics/lab/src/view.rs", "Severity", ["health"]),
        ("diagnostics/lab/src/view.rs", "State", ["state"]),
        ("diagnostics/lab/src/view.rs", "LagCause", ["lag"]),
        ("diagnostics/lab/src/view.rs", "Outlook", ["replica"]),
        ("diagnostics/explain/src/statement/readable.rs", "TransactionStatus", ["transaction"]),
        ("diagnostics/explain/src/stage.rs", "Stage", ["record_step"]),
        ("diagnostics/explain/src/subject.rs", "EvidenceKind", ["evidence"]),
        ("diagnostics/explain/src/verdict.rs", "Outcome", ["verdict"]),
    ]:
        codes = variants(path, name)
        missing = [code for code in codes if not any(f"{group}.{code}" in en for group in groups)]
        assert codes and not missing, f"add {groups[0]}.CODE to tools/ui/web/text for {missing}"
