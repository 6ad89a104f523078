package console

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/plugin/console/internal/ui"
	"github.com/moldau-broker/moldau/protocol/config"
)

func brokerSettingNames() (names []string) {
	for _, d := range config.BrokerSettings() {
		names = append(names, d.Name)
	}
	return names
}

// renderConfigTable shows the settings of a topic or a broker. Settings that are not defaults come first.
func (v *userRequest) renderConfigTable(kind kmsg.ConfigResourceType, name string) (g.Group, error) {
	type setting = kmsg.DescribeConfigsResponseResourceConfig
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name}}
	if kind == kmsg.ConfigResourceTypeBroker { // A broker lists the defaults of its moldau. settings only by name.
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kind, ResourceName: name, ConfigNames: brokerSettingNames()})
	}
	req.IncludeDocumentation = true
	resp, err := client.SendRequest[*kmsg.DescribeConfigsResponse](v.ctx, v.kafka, req)
	if err != nil {
		return nil, err
	}
	resource := resp.Resources[0]
	var settings []setting
	for _, r := range resp.Resources {
		settings = append(settings, r.Configs...)
	}
	if kind == kmsg.ConfigResourceTypeTopic && resource.ErrorCode == 0 && !slices.ContainsFunc(settings, func(s setting) bool { return s.Name == config.DeletionProtection }) {
		d, _ := config.LookupTopicSetting(config.DeletionProtection) // A topic lists its moldau. settings only once they are set.
		settings = append(settings, setting{Name: d.Name, Value: &d.Default, Source: kmsg.ConfigSourceDefaultConfig, Documentation: &d.Doc})
	}
	settings = filterAndSortByName(v, settings, func(s setting) string { return s.Name })
	settings = slices.CompactFunc(settings, func(a, b setting) bool { return a.Name == b.Name })
	slices.SortStableFunc(settings, func(a, b setting) int { return cmp.Compare(a.Source, b.Source) })
	columns := []string{"Setting", "Value", "Source"}
	if kind == kmsg.ConfigResourceTypeTopic {
		columns = v.addActionColumnUnlessReadOnly(columns...)
	}
	table := ui.NewTable("Settings", "No settings found.", columns...)
	table.HideOnPhones("Source")
	for _, s := range settings {
		text := *cmp.Or(s.Value, new(string))
		readable, editable := client.FormatSettingValue(s.Name, text)
		value, source := g.If(text != "", ui.MonospaceText(text)), ui.MutedText("default")
		if readable != text {
			value = g.Group{h.Code(h.Class("quantity"), g.Text(readable)), h.Small(g.Text(text))}
		}
		if s.IsSensitive {
			value = ui.MutedText("hidden")
		}
		if s.Source != kmsg.ConfigSourceDefaultConfig {
			source = ui.Badge(ui.Good, strings.ToLower(strings.ReplaceAll(strings.TrimSuffix(s.Source.String(), "_CONFIG"), "_", " ")))
		}
		description := *cmp.Or(s.Documentation, new(string))
		table.AddRow(g.Group{ui.TruncatedText(s.Name), g.If(description != "", h.Small(ui.TruncatedText(description)))}, value, source,
			g.If(kind == kmsg.ConfigResourceTypeTopic, v.renderFormUnlessReadOnly(newSettingForm(name, s.Name, editable))))
	}
	return g.Group{v.renderSearchBar("Setting"), table}, client.ErrorFromCode(resource.ErrorCode, resource.ErrorMessage)
}

func topicConfigPage(v *userRequest) (ui.Page, error) {
	t, err := v.loadTopic()
	if err != nil {
		return ui.Page{}, err
	}
	settings, err := v.renderConfigTable(kmsg.ConfigResourceTypeTopic, t.name)
	var count string
	if v.mayChange {
		count = v.describeRecordCount(t)
	}
	return v.newTopicDetailPage(t, g.Group{
		g.If(!t.isInternal, v.renderFormUnlessReadOnly(newClearTopicForm(t.name, count))), v.renderFormUnlessReadOnly(v.newDeleteTopicForm(t.name, count)),
	}, settings), err
}

func newSettingForm(topic, setting, value string) ui.Form {
	hint := "An empty value restores the default."
	switch client.SettingUnit(setting) {
	case "ms":
		hint = "Write a duration such as 7d or 1h 30m, or milliseconds. " + hint
	case "bytes":
		hint = "Write a size such as 1 GiB, or bytes. " + hint
	}
	var description g.Node
	explanation := ui.MutedText(hint)
	if definition, ok := config.LookupTopicSetting(setting); ok {
		if description = h.P(g.Text(definition.Doc)); definition.Type == config.List {
			explanation = ui.Select("An empty value means", "empty", "", emptyList, "the default")
		}
	}
	return ui.Form{Tone: ui.Neutral, Label: "Change", URL: formActionURL("set-config", "topic", topic, "setting", setting), Fields: g.Group{
		description, ui.Input(setting, "value", value), explanation,
	}}
}

// emptyList is the choice that makes an empty field a value. For cleanup.policy it keeps all records, while the default deletes them.
const emptyList = "an empty list"

func setTopicConfig(v *userRequest) (string, error) {
	name, change := v.formValue("topic"), kadm.AlterConfig{Op: kadm.DeleteConfig, Name: v.formValue("setting")}
	v.keepFormOnError(newSettingForm(name, change.Name, ""), topicParents(name, "/configuration")...)
	if typed := strings.TrimSpace(v.formValue("value")); typed != "" || v.formValue("empty") == emptyList {
		value, err := client.ParseSettingValue(change.Name, typed)
		if err != nil {
			return "", newFieldError("value", "%v.", err)
		}
		change.Op, change.Value = kadm.SetConfig, &value
	}
	if err := v.requireQuorum(); err != nil {
		return "", err
	}
	changes := []kadm.AlterConfig{change}
	if err := checkAlterResults(v.kafka.ValidateAlterTopicConfigs(v.ctx, changes, name)); err != nil {
		return "", err
	}
	losses, err := v.kafka.LossOfSettings(v.ctx, client.NewSettingChanges(changes, client.TopicResource(name)))
	if err == nil && len(losses) > 0 {
		err = v.confirmLoss(newSettingForm(name, change.Name, ""), "/configuration", strconv.Quote(v.formValue("value"))+v.formValue("empty"), "This deletes "+losses[0].String()+".")
	}
	if err != nil {
		return "", err
	}
	return topicURL(name) + "/configuration", checkAlterResults(v.kafka.AlterTopicConfigs(v.ctx, changes, name))
}

func checkAlterResults(results kadm.AlterConfigsResponses, err error) error {
	for _, r := range results {
		err = cmp.Or(err, client.WithMessage(r.Err, r.ErrMessage))
	}
	return blameField(err, "value", kerr.InvalidConfig, kerr.InvalidRequest, kerr.PolicyViolation)
}
