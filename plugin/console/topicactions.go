package console

import (
	"cmp"
	"errors"
	"net/http"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/plugin/console/internal/ui"
)

// parseNameValueLines parses a field that has lines of the form NAME=VALUE.
func (v *userRequest) parseNameValueLines(field string) (pairs [][2]string, _ error) {
	for line := range strings.Lines(v.formValue(field)) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok {
			pairs = append(pairs, [2]string{strings.TrimSpace(name), strings.TrimSpace(value)})
		} else if name != "" {
			return nil, newFieldError(field, "Write %q as name=value.", name)
		}
	}
	return pairs, nil
}

func newCreateTopicForm() ui.Form {
	positiveNumber := g.Group{h.Type("number"), h.Min("1"), h.Placeholder("The broker's default")}
	return ui.Form{Tone: ui.Neutral, Label: "Create topic", URL: formActionURL("create-topic"), Fields: g.Group{
		ui.Input("Name", "topic", "", h.Required()), ui.Input("Partitions", "partitions", "", positiveNumber), ui.Input("Replicas", "replicas", "", positiveNumber),
		ui.TextArea("Settings, one per line", "settings", "retention.ms=7d\nretention.bytes=1 GiB"),
	}}
}

func createTopic(v *userRequest) (string, error) {
	v.keepFormOnError(newCreateTopicForm(), ui.NavLink{Label: "Topics", URL: topicsURL})
	partitions, partitionsErr := v.parseIntParam("partitions", 32)
	replicas, replicasErr := v.parseIntParam("replicas", 16)
	pairs, settingsErr := v.parseNameValueLines("settings")
	if err := cmp.Or(partitionsErr, replicasErr, settingsErr); err != nil {
		return "", err
	}
	settings := map[string]*string{}
	for _, pair := range pairs {
		value, err := client.ParseSettingValue(pair[0], pair[1])
		if err != nil {
			return "", newFieldError("settings", "%v.", err)
		}
		settings[pair[0]] = &value
	}
	if err := v.requireQuorum(); err != nil {
		return "", err
	}
	result, err := v.kafka.CreateTopic(v.ctx, int32(partitions), int16(replicas), settings, v.formValue("topic"))
	err = blameField(client.WithMessage(err, result.ErrMessage), "topic", kerr.TopicAlreadyExists, kerr.InvalidTopicException)
	err = blameField(err, "partitions", kerr.InvalidPartitions)
	err = blameField(err, "replicas", kerr.InvalidReplicationFactor)
	// Redirect to the topic list. The new topic's own page would fail until the partition leaders are
	// ready.
	return setQueryParams(topicsURL, "search", v.formValue("topic")), blameField(err, "settings", kerr.InvalidConfig)
}

// newConfirmedForm returns the form of an action that deletes records.
func newConfirmedForm(label, action, topic, effect string) ui.Form {
	return ui.Form{Tone: ui.Bad, Label: label, URL: formActionURL(action, "topic", topic), Fields: g.Group{
		h.P(ui.TruncatedText(effect + " It cannot be undone.")), newConfirmationField(),
	}}
}

func newConfirmationField() g.Node {
	return ui.Input("Type the name of the topic", "confirmation", "", h.Required(), h.AutoComplete("off"))
}

// checkConfirmation shows the form again, with the count of now, unless the user has typed the name of the topic.
// It also refuses a topic that is protected from deletion.
func (v *userRequest) checkConfirmation(newForm func(topic, count string) ui.Form) error {
	name := v.formValue("topic")
	if err := v.kafka.CheckNotProtected(v.ctx, name); err != nil {
		v.keepFormOnError(newForm(name, ""), topicParents(name, "/configuration")...)
		return newHTTPError(http.StatusConflict, "Nothing was deleted, because the %v", err)
	}
	if v.formValue("confirmation") == name {
		v.keepFormOnError(newForm(name, ""), topicParents(name, "/configuration")...)
		return nil
	}
	t, _ := v.loadTopic() // Without the topic, there is no count.
	v.keepFormOnError(newForm(name, v.describeRecordCount(t)), topicParents(name, "/configuration")...)
	return newFieldError("confirmation", "Nothing was deleted, because this is not the name of the topic.")
}

// describeRecordCount returns words such as " (up to 7 records)", or "" for a topic without partitions.
func (v *userRequest) describeRecordCount(t topic) string {
	ends := map[client.TopicPartition]int64{}
	for _, p := range onlinePartitions(t) {
		ends[p] = -1
	}
	loss := v.kafka.LossBefore(v.ctx, ends)[t.name]
	if loss.Uncounted += len(t.partitions) - len(ends); len(t.partitions) == 0 {
		return ""
	}
	return " (" + loss.String() + ")"
}

// confirmLoss stops a form whose input deletes records, and shows it again with that effect, until the user types the name
// of the topic. The confirmation counts only for the effect of the input that it was shown for.
func (v *userRequest) confirmLoss(form ui.Form, tab, input, effect string) error {
	name := v.formValue("topic")
	if v.formValue("confirmation") == name && v.formValue("previewed") == input {
		return nil
	}
	form.Tone, form.Fields = ui.Bad, append(form.Fields, ui.HiddenInput("previewed", input), newConfirmationField())
	v.request.Form.Del("confirmation")
	v.keepFormOnError(form, topicParents(name, tab)...)
	return &fieldError{newHTTPError(http.StatusConflict, "Nothing was changed yet. %s It cannot be undone.", effect), "confirmation"}
}

func (s *server) newDeleteTopicForm(topic, count string) ui.Form {
	effect := "This deletes " + topic + " and all its records" + count + "."
	if s.holdsSchemas(topic) {
		effect = "This deletes all schemas. The registry will reuse their ids, so old records will be misread."
	}
	return newConfirmedForm("Delete topic", "delete-topic", topic, effect)
}

func deleteTopic(v *userRequest) (string, error) {
	if err := v.checkConfirmation(v.newDeleteTopicForm); err != nil {
		return "", err
	}
	if err := v.requireQuorum(); err != nil {
		return "", err
	}
	if modes, err := v.kafka.TableModes(v.ctx, v.formValue("topic")); err != nil {
		return "", err
	} else if len(modes) > 0 { // A flush can take longer than a page may.
		return "", newHTTPError(http.StatusConflict, "Nothing was deleted, because this topic's table may lack records. The command moldau topics delete flushes it first.")
	}
	result, err := v.kafka.DeleteTopic(v.ctx, v.formValue("topic"))
	return topicsURL, client.WithMessage(err, result.ErrMessage)
}

func newClearTopicForm(topic, count string) ui.Form {
	return newConfirmedForm("Clear topic", "clear-topic", topic, "This deletes all records of "+topic+count+". Its settings are kept, and its offsets are not reset.")
}

func clearTopic(v *userRequest) (string, error) {
	if err := v.checkConfirmation(newClearTopicForm); err != nil {
		return "", err
	}
	t, err := v.loadTopic()
	switch {
	case err != nil:
		return "", err
	case t.isInternal:
		return "", newHTTPError(http.StatusBadRequest, "An internal topic cannot be cleared.")
	case len(onlinePartitions(t)) < len(t.partitions):
		return "", newHTTPError(http.StatusServiceUnavailable, "Nothing was deleted, because not every partition has a reachable leader.")
	}
	var ends kadm.Offsets
	for _, p := range t.partitions {
		ends.AddOffset(t.name, p.Partition, -1, -1) // The offset -1 means the high watermark.
	}
	results, err := v.kafka.DeleteRecords(v.ctx, ends)
	cleared := 0
	results.Each(func(r kadm.DeleteRecordsResponse) {
		if err = cmp.Or(err, r.Err); r.Err == nil {
			cleared++
		}
	})
	switch {
	case errors.Is(err, kerr.PolicyViolation):
		err = newHTTPError(http.StatusBadRequest, "Nothing was deleted, because the topic is only compacted. Add delete to its cleanup.policy first.")
	case err != nil && cleared > 0:
		err = newHTTPError(http.StatusServiceUnavailable, "%d of %d partitions were cleared. For the others, it is not known: %v", cleared, len(t.partitions), err)
	}
	return topicURL(t.name), err
}

func newAddPartitionsForm(topic string, count int) ui.Form {
	return ui.Form{Tone: ui.Neutral, Label: "Add partitions", URL: formActionURL("add-partitions", "topic", topic), Fields: g.Group{
		ui.MutedText("Adding partitions changes which partition each key maps to. Partitions cannot be removed."),
		ui.Input("New total", "partitions", "", h.Type("number"), h.Min(strconv.Itoa(count+1)), h.Required()),
	}}
}

func addPartitions(v *userRequest) (string, error) {
	name := v.formValue("topic")
	v.keepFormOnError(newAddPartitionsForm(name, 0), topicParents(name, "/partitions")...)
	total, err := v.parseIntParam("partitions", 32)
	if err == nil {
		err = v.requireQuorum()
	}
	if err == nil {
		err = v.kafka.CheckMayGetPartitions(v.ctx, name)
	}
	if err != nil {
		return "", err
	}
	results, err := v.kafka.UpdatePartitions(v.ctx, max(int(total), 0), name)
	err = cmp.Or(err, client.WithMessage(results[name].Err, results[name].ErrMessage))
	return topicURL(name) + "/partitions", blameField(err, "partitions", kerr.InvalidPartitions)
}
