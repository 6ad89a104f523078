package console

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/client/schemas"
	"github.com/moldau-broker/moldau/internal/client/serde"
	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/plugin/console/internal/records"
	"github.com/moldau-broker/moldau/plugin/console/internal/ui"
	"github.com/moldau-broker/moldau/protocol/config"
)

var recordParts = []serde.Part{serde.Key, serde.Value}

func subjectField(part serde.Part) string { return part.String() + "-subject" }

func messageField(part serde.Part) string { return part.String() + "-message" }

// newProduceForm asks for the names of Protobuf messages only if withMessages is true.
func (v *userRequest) newProduceForm(topic string, withMessages bool) ui.Form {
	subject := func(label string, part serde.Part) g.Node {
		return ui.Input(label, subjectField(part), "", h.Placeholder("None: send the text as it is"))
	}
	return ui.Form{Tone: ui.Neutral, Label: "Produce", URL: formActionURL("produce", "topic", topic), Fields: g.Group{
		ui.Input("Key", "key", "", h.Placeholder("null")), ui.TextArea("Value", "value", "null (a tombstone)"),
		g.If(v.hasRegistry(), g.Group{
			subject("Encode the key with subject", serde.Key), subject("Encode the value with subject", serde.Value),
		}),
		g.If(v.hasRegistry() && withMessages, g.Group{
			ui.Input("Protobuf message of the key", messageField(serde.Key), "", h.Placeholder("The first one")),
			ui.Input("Protobuf message of the value", messageField(serde.Value), "", h.Placeholder("The first one")),
		}),
		ui.TextArea("Headers, one per line", "headers", "name=value"),
		ui.Input("Partition", "partition", "", h.Type("number"), h.Min("0"), h.Placeholder("Chosen by the key")),
	}}
}

// newFormWithSubjects fills in the topic's subjects, because plain text would break the topic's consumers. It returns their parts.
func (v *userRequest) newFormWithSubjects(topic string) (form ui.Form, parts []serde.Part) {
	values, hasProtobuf := url.Values{}, false
	var failure error
	if registry, _ := v.registry(); registry != nil { // The list of records reports the error.
		ctx, cancel := context.WithTimeout(v.ctx, v.registryTimeout()/2)
		defer cancel()
		for _, part := range recordParts {
			switch newest, err := registry.Version(ctx, part.Subject(topic), schemas.Latest); {
			case err == nil:
				values.Set(subjectField(part), part.Subject(topic))
				parts, hasProtobuf = append(parts, part), hasProtobuf || newest.Type == schema.Protobuf
			case schemas.StatusOf(err) == 0 || schemas.StatusOf(err) >= 500: // The topic may have a schema.
				values.Set(subjectField(part), part.Subject(topic))
				failure = err
			}
		}
	}
	form = v.newProduceForm(topic, hasProtobuf || len(parts) == 0) // Without subjects, the user may type one of any kind.
	if ui.Fill(form.Fields, values); failure != nil {
		form.Fields = slices.Insert(form.Fields, 0, ui.NoticeBox(ui.Warning,
			"The schema registry does not answer, so this topic may have a schema. To send plain text anyway, empty the subjects."))
	}
	return form, parts
}

func (v *userRequest) renderProduceDialog(t topic) g.Node {
	if !v.mayChange || t.isInternal {
		return nil
	}
	form, parts := v.newFormWithSubjects(t.name)
	if len(parts) > 0 { // The dialog stays empty, so that nobody sends an example by mistake.
		form.Fields = slices.Insert(form.Fields, 0, ui.Link("Start with an example from the schema", topicURL(t.name)+"/example"))
	}
	return form.AsDialog()
}

// exampleRecordPage is the form of Produce with the fields of the topic's schemas.
func exampleRecordPage(v *userRequest) (ui.Page, error) {
	if !v.mayChange {
		return ui.Page{}, newHTTPError(http.StatusForbidden, readOnlyMessage)
	}
	t, err := v.loadTopic()
	if err != nil {
		return ui.Page{}, err
	}
	form, parts := v.newFormWithSubjects(t.name)
	for _, part := range parts {
		err = cmp.Or(err, v.withRegistry(func(ctx context.Context, registry *schemas.Client) error {
			encoder, err := serde.NewEncoder(ctx, registry, part.Subject(t.name), schemas.Latest, "")
			if err != nil {
				return err
			}
			text := encoder.Example()
			if text == "" {
				return newHTTPError(http.StatusUnprocessableEntity, "The schema of the %v is too large for an example.", part)
			}
			if part == serde.Value { // The field of the key has one line.
				text = ui.IndentJSON(text)
			}
			ui.Fill(form.Fields, url.Values{part.String(): {text}})
			return nil
		}))
	}
	return form.AsPage(topicParents(t.name, "")...), err
}

// fillProduceForm returns the values of the form that would write a record. ok is false if the form cannot hold
// the record without changing it.
func (v *userRequest) fillProduceForm(r loadedRecord) (values url.Values, ok bool) {
	values = url.Values{"partition": {strconv.Itoa(int(r.Partition))}}
	var lines, replacedHeaders []string
	for _, part := range recordParts {
		f := *r.Field(part)
		text, used := f.Decode(records.Auto)
		if f.Shown().IsTruncated() || f.Shown().Size == 0 || used == records.Hex || strings.Contains(text, "\r") || part == serde.Key && strings.Contains(text, "\n") {
			return nil, false
		}
		if f.IsDecoded() {
			if !v.hasRegistry() {
				return nil, false
			}
			values.Set(subjectField(part), part.Subject(r.topic.name))
			values.Set(messageField(part), f.Decoded.Message)
			if replacedHeaders = append(replacedHeaders, part.IDHeader()); part == serde.Value {
				text = ui.IndentJSON(text)
			}
		}
		values.Set(part.String(), text)
	}
	for _, header := range r.Headers {
		name, nameFormat := header.Key.Decode(records.Auto)
		value, valueFormat := header.Value.Decode(records.Auto)
		switch {
		case slices.Contains(replacedHeaders, name):
		case nameFormat == records.Hex || valueFormat == records.Hex || header.Value.Size < 0 || header.Key.IsTruncated() || header.Value.IsTruncated(),
			strings.ContainsAny(name, "=\r\n") || strings.ContainsAny(value, "\r\n") || name != strings.TrimSpace(name) || value != strings.TrimSpace(value):
			return nil, false
		default:
			lines = append(lines, name+"="+value)
		}
	}
	values.Set("headers", strings.Join(lines, "\n"))
	return values, true
}

func editRecordPage(v *userRequest) (ui.Page, error) {
	if !v.mayChange {
		return ui.Page{}, newHTTPError(http.StatusForbidden, readOnlyMessage)
	}
	r, err := v.loadRecord(detailFieldBytes, true)
	if err != nil {
		return ui.Page{}, err
	}
	values, ok := v.fillProduceForm(r)
	if !ok || r.Problem != "" {
		return ui.Page{}, newHTTPError(http.StatusUnprocessableEntity, "This record cannot be edited as text. It can be sent again as it is.")
	}
	form := v.newProduceForm(r.topic.name, values.Get(messageField(serde.Key))+values.Get(messageField(serde.Value)) != "")
	ui.Fill(form.Fields, values)
	return form.AsPage(topicParents(r.topic.name, "")...), nil
}

func produceRecord(v *userRequest) (string, error) {
	record := &kgo.Record{Topic: v.formValue("topic")}
	form := v.newProduceForm(record.Topic, v.request.Form.Has(messageField(serde.Value)))
	v.keepFormOnError(form, topicParents(record.Topic, "")...)
	if !v.request.Form.Has("key") && !v.request.Form.Has("value") { // A browser also sends empty fields.
		return "", newHTTPError(http.StatusBadRequest, "Nothing was written, because the form has neither the field key nor the field value.")
	}
	partition, partitionErr := v.parseIntParam("partition", 32)
	headers, err := v.parseNameValueLines("headers")
	if err = cmp.Or(err, partitionErr); err != nil {
		return "", err
	}
	for _, pair := range headers {
		for _, part := range recordParts {
			if pair[0] == part.IDHeader() && v.formValue(subjectField(part)) != "" {
				return "", newFieldError("headers", "Remove the header %s. Consumers would prefer it to the id of the subject.", pair[0])
			}
		}
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: pair[0], Value: []byte(pair[1])})
	}
	if record.Key, err = v.encodeFormField(serde.Key); err != nil {
		return "", err
	}
	if record.Value, err = v.encodeFormField(serde.Value); err != nil {
		return "", err
	}
	if record.Partition = int32(partition); record.Key != nil && record.Value == nil && v.isCompacted(record.Topic) {
		if err := v.confirmLoss(form, "", strconv.Quote(v.formValue("key")), "An empty value is a tombstone, so compaction deletes all records with this key."); err != nil {
			return "", err
		}
	}
	return topicURL(record.Topic), v.produce(record, "topic", "partition")
}

// isCompacted is false if the user may not read the topic's settings.
func (v *userRequest) isCompacted(topic string) bool {
	resource := client.TopicResource(topic)
	found, _ := v.kafka.ReadSettings(v.ctx, client.AnyBroker, []client.Resource{resource}, config.CleanupPolicy)
	return strings.Contains(found[resource][config.CleanupPolicy].Value, "compact")
}

// encodeFormField returns the key or the value of the produce form. An empty field is nil, which is produced as null.
func (v *userRequest) encodeFormField(part serde.Part) ([]byte, error) {
	text := append([]byte(nil), strings.ReplaceAll(v.formValue(part.String()), "\r\n", "\n")...) // Browsers send line breaks as CR LF.
	subject := strings.TrimSpace(v.formValue(subjectField(part)))
	if text == nil || subject == "" {
		return text, nil
	}
	var encoder *serde.Encoder
	err := v.withRegistry(func(ctx context.Context, registry *schemas.Client) (err error) {
		encoder, err = serde.NewEncoder(ctx, registry, subject, schemas.Latest, strings.TrimSpace(v.formValue(messageField(part))))
		return err
	})
	if err != nil {
		status, message := explainError(err)
		return nil, &fieldError{newHTTPError(status, "Nothing was written. %s", message), subjectField(part)}
	}
	encoded, err := encoder.Encode(text)
	if err != nil {
		return nil, newFieldError(part.String(), "This does not match the schema of %s: %v.", subject, err)
	}
	return encoded, nil
}

// produce writes a record and waits for all replicas in sync. The partition -1 is chosen by the key. The errors
// about the topic and the partition name the given fields.
func (v *userRequest) produce(record *kgo.Record, topicField, partitionField string) error {
	t, err := v.loadNamedTopic(record.Topic)
	switch {
	case err != nil:
		return &fieldError{err, topicField}
	case int(record.Partition) >= len(t.partitions):
		return newFieldError(partitionField, "The last partition of %s is %d.", t.name, len(t.partitions)-1)
	case record.Partition >= 0 && !t.isOnline(t.partitions[record.Partition]), len(onlinePartitions(t)) == 0:
		return newHTTPError(http.StatusServiceUnavailable, "Nothing was written, because the partition has no reachable leader.")
	}
	// Turn off idempotence, because an idempotent producer would ignore the timeout. Turn off retries
	// too, because they could then write duplicates.
	opts := []kgo.Opt{kgo.DisableIdempotentWrite(), kgo.RecordRetries(0), kgo.ProducerBatchMaxBytes(client.MaxRecordBytes)}
	if record.Partition >= 0 {
		opts = append(opts, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	}
	producer, err := v.user.newClient(v.node, v.brokers.silentAddresses(), opts...)
	if err != nil {
		return err
	}
	defer producer.Close()
	done := make(chan error, 1)
	producer.Raw.Produce(v.ctx, record, func(_ *kgo.Record, err error) { done <- err })
	select {
	case err = <-done:
	case <-v.ctx.Done(): // franz-go would wait for a request that it has sent.
		err = v.ctx.Err()
	}
	if why := producer.ExplainRejectedRecord(v.ctx, record.Topic, err); why != "" {
		rejection := newHTTPError(http.StatusBadRequest, "The broker rejected the record: %s.", why)
		if errors.Is(err, kerr.MessageTooLarge) {
			return &fieldError{rejection, "value"}
		}
		return rejection
	}
	return err
}

func (v *userRequest) newSendAgainForm(topic, offset string, outcome records.TransactionOutcome) ui.Form {
	return ui.Form{
		Tone: ui.Neutral, Label: "Send again", URL: formActionURL("send-again", "topic", topic, "partition", v.formValue("partition"), "offset", offset),
		Fields: g.Group{
			ui.MutedText("This writes a new record with the same bytes in key, value and headers, and with the current time."),
			g.If(outcome == records.Aborted || outcome == records.Pending,
				ui.NoticeBox(ui.Warning, "The transaction of this record is "+string(outcome)+". The new record is in no transaction, so all consumers read it.")),
			ui.Input("Topic", "target", topic, h.Required()),
			ui.Input("Partition", "target-partition", "", h.Type("number"), h.Min("0"), h.Placeholder("Same partition, or chosen by the key in another topic")),
		},
	}
}

func sendRecordAgain(v *userRequest) (string, error) {
	v.keepFormOnError(v.newSendAgainForm(v.formValue("topic"), v.formValue("offset"), ""), topicParents(v.formValue("topic"), "")...)
	partition, err := v.parseIntParam("target-partition", 32)
	if err != nil {
		return "", err
	}
	r, err := v.loadWholeRecord(false)
	if err != nil {
		return "", err
	}
	record := &kgo.Record{Topic: strings.TrimSpace(v.formValue("target")), Partition: int32(partition), Key: r.Key.Bytes, Value: r.Value.Bytes}
	if partition < 0 && record.Topic == r.topic.name {
		record.Partition = r.Partition // Its producer may have had another partitioner than ours.
	}
	for _, header := range r.Headers {
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: string(header.Key.Bytes), Value: header.Value.Bytes})
	}
	return topicURL(record.Topic), v.produce(record, "target", "target-partition")
}
