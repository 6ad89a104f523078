package console

import (
	"cmp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/service/console/ui"
)

// renderConfigTable shows the settings of a topic or a broker. Settings that are not defaults come first.
func (v *userRequest) renderConfigTable(kind kmsg.ConfigResourceType, name string) (g.Group, error) {
	type setting = kmsg.DescribeConfigsResponseResourceConfig
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name}}
	resp, err := client.SendRequest[*kmsg.DescribeConfigsResponse](v.ctx, v.kafka, req)
	if err != nil {
		return nil, err
	}
	resource := resp.Resources[0]
	settings := filterAndSortByName(v, resource.Configs, func(s setting) string { return s.Name })
	slices.SortStableFunc(settings, func(a, b setting) int { return cmp.Compare(a.Source, b.Source) })
	columns := []string{"Setting", "Value", "Source"}
	if kind == kmsg.ConfigResourceTypeTopic {
		columns = v.addActionColumnUnlessReadOnly(columns...)
	}
	table := ui.NewTable("Settings", "No settings found.", columns...)
	for _, s := range settings {
		text := *cmp.Or(s.Value, new(string))
		value, source := g.If(text != "", ui.MonospaceText(text)), ui.MutedText("default")
		if s.IsSensitive {
			value = ui.MutedText("hidden")
		}
		if s.Source != kmsg.ConfigSourceDefaultConfig {
			source = ui.Badge(ui.Good, strings.ToLower(strings.ReplaceAll(strings.TrimSuffix(s.Source.String(), "_CONFIG"), "_", " ")))
		}
		table.AddRow(s.Name, value, source, v.renderDialogUnlessReadOnly(ui.Neutral, "Change", formActionURL("set-config", "topic", name, "setting", s.Name),
			ui.Input(s.Name, "value", text), ui.MutedText("An empty value restores the default.")))
	}
	return g.Group{v.renderSearchBar("Setting"), table}, client.ErrorFromCode(resource.ErrorCode, resource.ErrorMessage)
}

func topicConfigPage(v *userRequest) (ui.Page, error) {
	t, err := v.loadTopic()
	if err != nil {
		return ui.Page{}, err
	}
	settings, err := v.renderConfigTable(kmsg.ConfigResourceTypeTopic, t.name)
	return v.newTopicDetailPage(t, v.renderDialogUnlessReadOnly(ui.Bad, "Delete topic", formActionURL("delete-topic", "topic", t.name),
		h.P(ui.TruncatedText("This deletes all records of "+t.name+". It cannot be undone.")),
		ui.Input("Type the name of the topic", "confirmation", "", h.Required(), h.AutoComplete("off"))), settings), err
}

func setTopicConfig(v *userRequest) (string, error) {
	change := kadm.AlterConfig{Op: kadm.DeleteConfig, Name: v.formValue("setting")}
	if value := v.formValue("value"); value != "" {
		change.Op, change.Value = kadm.SetConfig, &value
	}
	results, err := v.kafka.AlterTopicConfigs(v.ctx, []kadm.AlterConfig{change}, v.formValue("topic"))
	for _, r := range results {
		err = cmp.Or(err, wrapWithBrokerMessage(r.Err, r.ErrMessage))
	}
	return topicURL(v.formValue("topic")) + "/configuration", err
}
