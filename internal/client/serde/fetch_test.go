package serde

import (
	"cmp"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/internal/client/schemas"
	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/internal/schemaid"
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
			if !strings.HasPrefix(r.URL.Path, "/schemas/ids/") {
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

// Each context has a subject m, whose type has the context's name. A schema that refers to m means that of its own context.
func TestAReferenceIsInTheContextOfItsSchema(t *testing.T) {
	refersTo := func(subject string) string {
		return `"references":[{"name":"` + subject + `","subject":"` + subject + `","version":1}],"schema":"[\"null\",\"M\"]"}`
	}
	m := func(subject, field string) string {
		return `{"subject":"` + subject + `","schema":"{\"type\":\"record\",\"name\":\"M\",\"fields\":[{\"name\":\"` + field + `\",\"type\":\"int\"}]}"}`
	}
	guid := schemaid.ID{IsGUID: true}
	for name, tc := range map[string]struct {
		id                schemaid.ID
		in, has, refersTo string
		want              string // Empty for ErrWhichContext, or for ErrNoSchema if in is set.
	}{
		"a guid of another context":          {guid, "", `[{"context":".stg"}]`, "m", "staging"},
		"a guid of the default context":      {guid, ".stg", `[{"context":"."}]`, "m", "plain"},
		"a guid of two contexts":             {guid, "", `[{"context":"."},{"context":".stg"}]`, "m", ""},
		"the setting chooses":                {guid, ".stg", `[{"context":"."},{"context":".stg"}]`, "m", "staging"},
		"the setting chooses the default":    {guid, ".", `[{"context":".stg"},{"context":"."}]`, "m", "plain"},
		"the setting names a third":          {guid, ".x", `[{"context":"."},{"context":".stg"}]`, "m", ""},
		"an id":                              {schemaid.ID{Number: 1}, ".stg", "", "m", "staging"},
		"a shared schema with its reference": {schemaid.ID{Number: 1}, ".stg", "", ":.:shared", "plain"},
	} {
		registry, _ := schemas.New(schemas.Options{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			io.WriteString(w, cmp.Or(map[string]string{
				"/subjects/m/versions/1": m("m", "plain"), "/subjects/:.stg:m/versions/1": m(":.stg:m", "staging"),
				"/subjects/:.:shared/versions/1":           `{"subject":"shared",` + strings.Replace(refersTo("m"), `[\"null\",\"M\"]`, `{\"type\":\"record\",\"name\":\"S\",\"fields\":[{\"name\":\"m\",\"type\":\"M\"}]}`, 1),
				"/schemas/guids/" + guid.String() + "/ids": tc.has,
			}[r.URL.Path], "{"+refersTo(tc.refersTo)))
		})})
		s, err := FetchSchema(t.Context(), registry, tc.id, tc.in, "t-value")
		if tc.want == "" && !errors.Is(err, map[bool]error{true: ErrWhichContext, false: ErrNoSchema}[tc.in == ""]) || tc.want != "" && (err != nil || !strings.Contains(s.Format("resolved"), tc.want)) {
			t.Errorf("%s: the schema lacks %q: %v", name, tc.want, err)
		}
	}
}

// The subject a has become an alias of b. Its own version is on the second page of a list, which a login may be denied.
func TestAReferenceNeverGetsTheVersionOfAnAliasUnchecked(t *testing.T) {
	for _, status := range []int{http.StatusOK, http.StatusForbidden} {
		registry, _ := schemas.New(schemas.Options{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path != "/schemas":
				io.WriteString(w, `{"subject":"b","version":51}`)
			case r.URL.Query().Get("offset") == "50":
				io.WriteString(w, `[{"subject":"a","version":51}]`)
			default:
				w.WriteHeader(status)
				io.WriteString(w, "["+strings.Repeat(`{"subject":"a"},`, 49)+"{}]")
			}
		})})
		v, err := registry.Referenced(t.Context(), schema.Reference{Subject: "a", Version: 51})
		if v.Subject == "b" || (err == nil) != (status == http.StatusOK) {
			t.Errorf("the list has the status %d: got %+v, %v", status, v, err)
		}
	}
}

func TestRegistryWithoutGUIDs(t *testing.T) {
	const noSchema, noPath = `{"error_code":40403}`, `{"error_code":404}`
	type answers struct{ byID, byGUID string }
	for a, isFinal := range map[answers]bool{{noSchema, noPath}: true, {noSchema, "<html>"}: false, {noPath, noPath}: false} {
		registry, _ := schemas.New(schemas.Options{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(http.StatusNotFound)
			io.WriteString(w, map[bool]string{true: a.byID, false: a.byGUID}[strings.HasPrefix(r.URL.Path, "/schemas/ids/")])
		})})
		if _, err := FetchSchema(t.Context(), registry, schemaid.ID{IsGUID: true}, "", ""); err == nil || errors.Is(err, ErrNoSchema) != isFinal {
			t.Errorf("%s: %v", a, err)
		}
	}
}
