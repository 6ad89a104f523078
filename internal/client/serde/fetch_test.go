package serde

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/internal/client/schemas"
	"github.com/moldau-broker/moldau/protocol/schemaid"
)

// TestTrap19RegistryIsDown checks that only the registry's own word makes a record a row with an error.
func TestTrap19RegistryIsDown(t *testing.T) {
	type answer struct {
		status int
		body   string
	}
	refers := answer{200, `{"schema":"\"A\"","references":[{"name":"A","subject":"a","version":1}]}`}
	for name, tc := range map[string]struct {
		byID, reference answer
		isFinal         bool
	}{
		"no such id":                  {byID: answer{404, `{"error_code":40403}`}, isFinal: true},
		"a schema that is invalid":    {byID: answer{200, `{"schema":"{"}`}, isFinal: true},
		"a reference that is gone":    {refers, answer{404, `{"error_code":40401}`}, true},
		"the 404 of a proxy":          {byID: answer{404, "<html>"}},
		"another service":             {byID: answer{200, "{}"}},
		"no right":                    {byID: answer{403, `{"error_code":40301}`}},
		"down":                        {byID: answer{503, ""}},
		"no right to read references": {refers, answer{403, ""}, false},
		"a reference that is cut off": {refers, answer{200, `{"sch`}, false},
	} {
		registry, _ := schemas.New(schemas.Options{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			a := tc.byID
			if strings.HasPrefix(r.URL.Path, "/subjects/") {
				a = tc.reference
			}
			w.WriteHeader(a.status)
			io.WriteString(w, a.body)
		})})
		if _, err := FetchSchema(t.Context(), registry, schemaid.ID{Number: 1}, "", ""); err == nil || errors.Is(err, ErrNoSchema) != tc.isFinal {
			t.Errorf("%s: %v", name, err)
		}
	}
}
