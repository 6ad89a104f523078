package main

import (
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/testapi"
	"github.com/moldau-broker/moldau/protocol/config"
)

func TestTestCommand(t *testing.T) {
	server, err := testapi.Start(testapi.Config{Broker: broker.Config{Listen: "127.0.0.1:0", Settings: map[string]string{config.AdminListener: "127.0.0.1:0"}}})
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error)
	go func() { done <- server.Serve(t.Context()) }()
	t.Cleanup(func() { <-done })
	t.Setenv("MOLDAU_ADMIN", server.Addr().String())
	checkGoldenSession(t, "testapi.txt", "", []string{
		"test topics create orders --configs retention.ms=-1 --configs segment.ms=60000",
		`test produce orders '{"value":"tea","timestampMs":1}' '{"key":"7","timestampMs":2}'`,
		"test records orders --from-offset 1",
		"test wait records orders 3 --timeout-ms 0 --limit 1",
		"test faults add error --error NOT_ENOUGH_REPLICAS --apis Produce,Fetch --times 2",
		"test faults add explode",
		"test crash --nodes 2",
		"test group a/b",
		"test wait records orders",
		"test wait group-offset --help",
	})
}

func TestTestAPIFlagsAndVariablesAreChecked(t *testing.T) {
	for _, tc := range []struct{ variable, flag, want string }{
		{"", "--test-nodes=3", "need --test-api"},
		{"maybe", "--test-nodes=3", `MOLDAU_TEST_API cannot be "maybe"`},
		{"true", "--test-nodes=-1", "nodes, not -1"},
	} {
		t.Setenv("MOLDAU_TEST_API", tc.variable)
		if _, stderr, _ := executeCommand(t, "", "serve", "--set", "moldau.admin.listener=127.0.0.1:0", tc.flag); !strings.Contains(stderr, tc.want) {
			t.Errorf("%+v: got %q", tc, stderr)
		}
	}
}
