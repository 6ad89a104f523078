package console

import (
	"cmp"
	"strings"
	"time"

	g "maragu.dev/gomponents"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/tagged/auditlog"
	"github.com/moldau-broker/moldau/plugin/console/internal/ui"
	"github.com/moldau-broker/moldau/protocol"
)

const auditURL = ui.Root + "audit"

func auditPage(v *userRequest) (ui.Page, error) {
	q := auditlog.Query{Topic: strings.TrimSpace(v.formValue("topic")), Group: v.formValue("group"), Principal: v.formValue("user"), Limit: rowsPerPage}
	if kind := v.formValue("kind"); kind != "all" {
		q.Kind = auditlog.Kind(kind)
	}
	q.Until, _ = time.Parse(time.RFC3339Nano, v.formValue("until")) // Only the link to the next page sets it.
	reply, err := v.kafka.ReadAuditLog(v.ctx, q)
	if err != nil {
		return ui.Page{}, err
	}
	for _, warning := range client.AuditWarnings(reply) {
		v.notices = append(v.notices, ui.NoticeBox(ui.Warning, "Some "+warning+"."))
	}
	table := ui.NewTable("Audit log", "No entries found.", "Time (UTC)", "Principal", "Action", "Resource", "Details", "Address", "Client")
	tones := map[auditlog.Kind]ui.StatusColor{auditlog.Deletion: ui.Bad, auditlog.Change: ui.Neutral, auditlog.Failure: ui.Warning}
	for _, e := range reply.Entries {
		table.AddRow(ui.Timestamp(e.Time.UnixMilli()), e.Principal, ui.Badge(tones[e.Kind], e.FullAction()), e.Resource(), e.Details(), e.Address, e.Client)
	}
	var older g.Node
	if reply.HasMore {
		older = ui.Footer("", ui.ButtonLink("Older", v.currentURL("until", reply.Entries[len(reply.Entries)-1].Time.Format(time.RFC3339Nano))))
	}
	return ui.Page{Title: "Audit log", Content: g.Group{
		v.renderToolbar("Search", ui.Input("Topic", "topic", q.Topic), ui.Input("Group", "group", q.Group), ui.Input("User", "user", v.formValue("user")),
			ui.Select("Kind", "kind", q.Kind, append([]auditlog.Kind{"all"}, auditlog.Kinds...)...)),
		table, older,
	}}, nil
}

// auditAction records a form action with the address of the browser. The Kafka requests of the action get their own
// entries, which have the values, but the address of this node.
func (v *userRequest) auditAction(name string) {
	principal := protocol.AnonymousPrincipal
	if v.user.name != "" {
		principal = "User:" + v.user.name
	}
	e := host.NewAuditEntry(v.request, principal)
	e.Kind, e.Action = formActionsByName()[name].kind, name
	if topic := cmp.Or(v.formValue("target"), v.formValue("topic")); topic != allTopics {
		e.Topic = topic
	}
	switch {
	case v.formValue("principal") != "": // An ACL.
		e.Type, e.Name = v.formValue("type"), v.formValue("name")
	case v.formValue("subject") != "":
		e.Type, e.Name = "subject", v.formValue("subject")
	case v.formValue("id") != "":
		e.Type, e.Name = auditlog.Group, v.formValue("id")
	case v.formValue("user") != "":
		e.Type, e.Name = "user", v.formValue("user")
	case e.Topic != "":
		e.Type, e.Name, e.Topic = auditlog.Topic, e.Topic, ""
	}
	v.node.Audit(e)
}
