package registry

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/tagged/auditlog"
	"github.com/moldau-broker/moldau/plugin/registry/internal/record"
	"github.com/moldau-broker/moldau/plugin/registry/internal/state"
)

// recordChange adds a write to the audit log, unless it has surely failed. before is the image on which the records
// were decided.
func (q *request) recordChange(before *state.Image, records []record.Record, failure error) {
	refusal, _ := errors.AsType[*state.Error](failure)
	if q.audit == nil || failure != nil && (refusal == nil || refusal.Code != state.TimedOut) {
		return
	}
	e := host.NewAuditEntry(q.http, q.principal)
	e.Kind, e.Action, e.Type, e.Name = auditlog.Change, q.http.Method+" "+q.http.URL.RequestURI(), "subject", q.subject()
	if failure != nil {
		e.Note = auditlog.UnknownOutcome + failure.Error()
	}
	for _, r := range records {
		key, _ := record.ParseKey(r.Key) // This node has just encoded it.
		switch key.Type {
		case record.TypeConfig:
			old := ""
			if own, err := before.OwnConfig(key.Subject); err == nil {
				old = string(record.Marshal(own))
			}
			e.SetValue("config", old, string(r.Value))
		case record.TypeMode:
			var mode record.Mode
			_ = json.Unmarshal(r.Value, &mode) // A tombstone leaves it empty.
			old, _ := before.OwnMode(key.Subject)
			e.SetValue("mode", old, mode.Mode)
		case record.TypeSchema:
			var s record.Schema
			_ = json.Unmarshal(r.Value, &s) // A tombstone leaves it empty.
			if name := fmt.Sprint("version ", key.Version); r.Value == nil || s.Deleted {
				e.SetValue(name, "", "deleted")
			} else {
				e.SetValue(name, "", fmt.Sprint("schema id ", s.ID))
			}
		}
		isSchema := key.Type == record.TypeSchema || key.Type == record.TypeDeleteSubject
		if isSchema && q.http.Method == http.MethodDelete {
			e.Kind = auditlog.Deletion
		}
		e.Name = cmp.Or(key.Subject, e.Name) // The path may name an alias.
	}
	if _, name := state.Split(e.Name); name != "" && state.TopicOf(e.Name) != e.Name {
		e.Topic = state.TopicOf(e.Name)
	}
	q.audit(e)
}
