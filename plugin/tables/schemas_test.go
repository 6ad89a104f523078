package tables

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/plugin/tables/keeper"
)

// registryHost is a host that has only a schema registry.
type registryHost struct {
	host.Host

	handler http.HandlerFunc
}

func (h registryHost) SchemaRegistry() host.SchemaRegistry { return ownRegistry{handler: h.handler} }

type ownRegistry struct {
	host.SchemaRegistry

	handler http.Handler
}

func (r ownRegistry) OwnHandler() http.Handler { return r.handler }

// fetchFrom returns a function that fetches a schema from a registry which takes a second for each answer.
func fetchFrom(t *testing.T, registry http.HandlerFunc) func(id int32) (time.Duration, error) {
	var node host.Node
	node.Settings = func(string) string { return "" }
	node.Host = registryHost{handler: func(w http.ResponseWriter, r *http.Request) {
		if time.Sleep(time.Second); r.Context().Err() != nil {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		registry(w, r)
	}}
	s, err := newSchemaSource(node, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	s.isOwn = false // So it needs no metadata.
	return func(id int32) (time.Duration, error) {
		began := time.Now()
		_, err := s.fetch(t.Context(), schemaid.ID{Number: id}, keeper.Use{Topic: fmt.Sprint("t", id), Context: "."})
		return time.Since(began), err
	}
}

func TestRegistryThatFailsSlowlyGetsARest(t *testing.T) {
	for status, want := range map[int]time.Duration{http.StatusInternalServerError: 0, http.StatusForbidden: time.Second} {
		synctest.Test(t, func(t *testing.T) {
			fetch := fetchFrom(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) })
			_, first := fetch(1)
			if took, err := fetch(2); first == nil || err == nil || took != want {
				t.Errorf("after the status %d, the next table waits %v: %v", status, took, err)
			}
		})
	}
}

func TestSlowSchemaHoldsNoOtherTable(t *testing.T) {
	var references []string
	for i := range 40 {
		references = append(references, fmt.Sprintf(`{"name":"A%d","subject":"a%d","version":1}`, i, i))
	}
	synctest.Test(t, func(t *testing.T) {
		fetch := fetchFrom(t, func(w http.ResponseWriter, r *http.Request) {
			switch parts := strings.Split(r.URL.Path, "/"); {
			case r.URL.Path == "/schemas/ids/1":
				fmt.Fprintf(w, `{"schema":"\"int\"","references":[%s]}`, strings.Join(references, ","))
			case parts[1] == "subjects":
				fmt.Fprintf(w, `{"schema":"\"int\"","subject":%q,"version":1}`, parts[2])
			default:
				fmt.Fprint(w, `{"schema":"\"int\""}`)
			}
		})
		if _, err := fetch(1); !errors.Is(err, errSlowSchema) {
			t.Errorf("the slow schema gives %v", err)
		}
		if _, err := fetch(2); err != nil {
			t.Errorf("another table gets %v", err)
		}
		time.Sleep(time.Minute)
		if took, _ := fetch(1); took > 0 {
			t.Errorf("the slow schema takes %v again", took)
		}
	})
}

func TestSchemaThatFailsSlowlyRestsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fetch := fetchFrom(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/schemas/ids/1" {
				w.WriteHeader(http.StatusInternalServerError)
			}
			fmt.Fprint(w, `{"schema":"\"int\""}`)
		})
		_, first := fetch(1)
		if _, err := fetch(2); first == nil || err != nil {
			t.Errorf("after %v, another table gets %v", first, err)
		}
		if took, err := fetch(1); took > 0 || err == nil {
			t.Errorf("the schema takes %v again: %v", took, err)
		}
	})
}

func TestWaitForASchemaCoversOnlyOneLeaderEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s schemaSource
		for i, epoch := range []int32{0, 0, 1, 1} {
			err := s.awaitLocked(schemaid.ID{}, keeper.Use{Stable: 5, LeaderEpoch: epoch}, registryState{completeAt: time.Now()})
			if mustWait := i%2 == 0; (err != nil) != mustWait {
				t.Errorf("call %d gives %v", i, err)
			}
			time.Sleep(time.Second)
		}
	})
}
