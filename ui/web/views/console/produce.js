// The form that writes one record.

/** @import { Topic } from "./topics.js" */
import { change } from "../../api.js";
import { toBase64 } from "../../bytes.js";
import { t } from "../../i18n.js";
import { href, query } from "../../route.js";
import { update } from "../../store.js";
import { input, openForm, optionalNumber, pairs, row, select, textArea } from "./form.js";
import { scanAgain } from "./records.js";

/** @param {Topic} topic */
export function produceRecord(topic) {
  const formats = [
    ["text", t("format.text")],
    ["hex", t("format.hex")],
  ];
  openForm({
    title: t("produce.title", topic),
    values: { keyFormat: "text", valueFormat: "text" },
    fields: ({ valueFormat }) => [
      row(
        input(t("column.key"), "key", { placeholder: "null", autofocus: true }),
        select(t("produce.key_format"), "keyFormat", formats),
        input(t("column.partition"), "partition", {
          type: "number",
          min: 0,
          max: topic.partitions - 1,
          placeholder: t("produce.automatic"),
        }),
      ),
      textArea(t("column.value"), "value", { rows: 7, disabled: valueFormat === "null" }),
      row(select(t("produce.value_format"), "valueFormat", [...formats, ["null", t("produce.tombstone")]])),
      textArea(t("produce.headers"), "headers", { rows: 2, placeholder: "source=web" }),
    ],
    action: () => ({ label: t("produce.send") }),
    async submit(values) {
      const key = values.key ? toBase64(values.key, values.keyFormat) : null;
      const value = toBase64(values.value ?? "", values.valueFormat);
      if (key === undefined || value === undefined) return update({ error: t("produce.bad_hex") });
      const headers = pairs(values.headers)?.map(([name, text]) => [name, toBase64(text)]);
      const record = { partition: optionalNumber(values.partition), key, value, headers };
      const stored = headers && (await change("POST", `topic/records${query({ name: topic.name })}`, record));
      if (stored) {
        location.hash = href(["topics", topic.name, "records"]);
        scanAgain({ topic: topic.name, ...stored });
      }
      return stored;
    },
  });
}
