package tablestest

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

func TestCommandsNameAStoreThatHangs(t *testing.T) {
	slow.Test(t)
	for _, action := range []tablestate.Action{tablestate.Flush, tablestate.Status, tablestate.Check, tablestate.Preview} {
		t.Run(string(action), func(t *testing.T) {
			run(t, 1, "", func(c *cluster) {
				c.createTopic("t", 1)
				c.produce("t", 0, "a")
				c.wantRows("t", "0:0")
				c.lake.SetFaults(func(objectstore.Call) objectstore.Fault { return objectstore.Fault{Hang: true} })
				if c.produce("t", 0, "b"); action == tablestate.Status {
					pass(7 * time.Second)
				}
				for range 8 { // Across the timeouts and the retries of a job.
					r, err := c.admin.AskTables(c.ctx(), 1, tablestate.Request{Action: action, Topic: "t"})
					var said string
					if err != nil {
						said = err.Error()
					} else if r.Tables[0].Cause == "store" {
						said = r.Tables[0].Trouble
					}
					if !strings.Contains(said, "the store "+place) {
						t.Fatalf("the response does not name the store: %v %+v", err, r.Tables)
					}
					pass(time.Second)
				}
				c.mendBucket()
				c.wantRows("t", "0:0 0:1")
				c.wantState("t", tablestate.Running)
			})
		})
	}
}

// registerJSON registers the first schema of a cluster, and returns the bytes with which its records begin.
func (c *cluster) registerJSON(subject, schema string) (prefix string) {
	c.t.Helper()
	request, err := json.Marshal(map[string]string{"schemaType": "JSON", "schema": schema})
	c.must(err)
	c.await(func() error {
		if code, body := c.call("", http.MethodPost, c.RegistryURLs()[0]+"/subjects/"+subject+"/versions", string(request)); code != http.StatusOK {
			return errors.New(body)
		}
		return nil
	})
	return "\x00\x00\x00\x00\x01"
}

func TestPreviewAndStatusNameWhatColumnsLack(t *testing.T) {
	run(t, 1, "moldau.registry.listener=127.0.0.1:8081", func(c *cluster) {
		c.createTopic("t", 1, "moldau.table=off")
		id := c.registerJSON("t-value", `{"type":"object","properties":{"at":{"type":"string","format":"date-time"},
			"owner":{"type":"object","properties":{"name":{"type":"string"},"born":{"type":"string","format":"date"}}},
			"ids":{"type":"array","items":{"type":"integer"}}}}`)
		c.produce("t", 0,
			id+`{"at":"2027-01-04T10:00:00Z"}`,
			id+`{"at":"2027-01-04T10:00:00"}`,
			id+`{"at":"2027-01-04T10:00:00","owner":{"name":"a","born":"yesterday"},"ids":[1e30,1,1e31],"other":1}`)
		want := []string{
			`in 2 rows, the column "at" is null, because the text is not an RFC 3339 date-time with a time zone, such as 2027-01-04T10:00:00Z`,
			`in 1 row, the column "owner.born" is null, because the text is not a date such as 2027-01-04`,
			`in 1 row, the column "ids" is null, because the value is out of the range of its type`,
			`in 1 row, the table lacks fields that the schema does not declare`,
		}
		r, err := c.admin.AskTables(c.ctx(), 1, tablestate.Request{Action: tablestate.Preview, Topic: "t"})
		c.must(err)
		if diff := cmp.Diff(want, r.Preview.Warnings); diff != "" || r.Preview.PartialRows != 2 {
			t.Errorf("the preview has %d partial rows, and these warnings (-want +got):\n%s", r.Preview.PartialRows, diff)
		}
		c.set("t", "moldau.table=schema")
		c.wantRows("t", offsets(0, 0, 3))
		c.must(c.Restart(1))
		c.head("t")
		table, _, err := status(c.ctx(), c.admin, "t")
		c.must(err)
		if diff := cmp.Diff(want, table.Warnings); diff != "" || table.PartialRows != 2 {
			t.Errorf("the status has %d partial rows, and these warnings (-want +got):\n%s", table.PartialRows, diff)
		}
	})
}
