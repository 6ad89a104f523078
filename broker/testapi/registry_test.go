package testapi

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/protocol/config"
)

// askRegistry sends a request to the schema registry, and returns the status and the body, or the error.
func (s testServer) askRegistry(method, path, body string) string {
	req, err := http.NewRequestWithContext(s.t.Context(), method, s.RegistryURLs()[0]+path, strings.NewReader(body))
	if err != nil {
		return err.Error()
	}
	req.Header.Set("Content-Type", "application/json")
	req.Close = true // On a reused connection, the client would repeat a dropped request.
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	answer, _ := io.ReadAll(resp.Body)
	return resp.Status + " " + string(answer)
}

const dishSchema = `{"schema": "{\"type\":\"record\",\"name\":\"Order\",\"fields\":[{\"name\":\"dish\",\"type\":\"string\"}]}"}`

func TestFaultsReachTheRegistry(t *testing.T) {
	for rule, want := range map[string][2]string{
		`"action":"error","errorCode":503`:       {`"error_code":503`, "[]"},
		`"action":"error-after","errorCode":500`: {`"error_code":500`, "orders-value"},
		`"action":"drop"`:                        {"EOF", "[]"},
		`"action":"lose-response"`:               {"EOF", "orders-value"},
		`"action":"delay","ms":1`:                {`"id":1`, "orders-value"},
	} {
		s := startServer(t, Config{}, config.RegistryListener, "127.0.0.1:0")
		s.runScript(`POST faults {"registry":"/subjects/",` + rule + `}`)
		registered, subjects := s.askRegistry("POST", "/subjects/orders-value/versions", dishSchema), s.askRegistry("GET", "/subjects", "")
		if !strings.Contains(registered, want[0]) || !strings.Contains(subjects, want[1]) {
			t.Errorf("%s: the registration got %s, and the subjects are %s", rule, registered, subjects)
		}
		s.runScript(`GET faults/1 => 200 "count":1`)
	}
}

func TestStoryHasTheRequestsToTheRegistry(t *testing.T) {
	s := startServer(t, Config{}, config.RegistryListener, "127.0.0.1:0")
	s.runScript(`POST faults {"registry":"/subjects/","action":"error","errorCode":503,"times":2}
		POST faults {"registry":"/subjects/","action":"lose-response","times":1}`)
	for range 4 {
		s.askRegistry("POST", "/subjects/orders-value/versions", dishSchema)
	}
	s.askRegistry("GET", "/schemas/ids/9", "")
	s.runScript(`GET story => 200 POST /subjects/orders-value/versions: HTTP 503 Service Unavailable (injected by the test) (2 times
		GET story => 200 POST /subjects/orders-value/versions: CONNECTION_CLOSED (injected by the test)
		GET story => 200 POST /subjects/orders-value/versions\n
		GET story => 200 GET /schemas/ids/9: HTTP 404 Not Found"
		POST reset
		GET story => 200 No client has sent a request`)
}

func TestRecordsAreDecodedBySchema(t *testing.T) {
	s := startServer(t, Config{}, config.RegistryListener, "127.0.0.1:0")
	s.askRegistry("POST", "/subjects/orders-value/versions", dishSchema)
	s.runScript(`POST topics {"name":"orders","records":[{"key":"k","value":"\u0000\u0000\u0000\u0000\u0001\u0006tea"}]}
		GET topics/orders/records?decode=true => 200 "key":"k","value":"{\"dish\":\"tea\"}"
		POST topics/orders/records {"records":[{"value":"\u0000\u0000\u0000\u0000\u0009\u0006tea"}]}
		GET topics/orders/records?decode=true => 409 offset 1 of orders-0 cannot be decoded`)
}
