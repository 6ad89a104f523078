package main

import (
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// TestParentReadsAddressesAndEndsTheBroker plays a parent process. It checks that each address of the ready line
// responds, and that the broker stops when its standard input is closed.
func TestParentReadsAddressesAndEndsTheBroker(t *testing.T) {
	slow.Test(t)
	t.Setenv("MOLDAU_BINARY", "moldau") // The packages read this variable, and their child inherits it.
	for name, tc := range map[string]struct {
		flags   []string
		nodes   int
		testAPI bool
	}{
		"a normal broker":     {[]string{"--data-dir", t.TempDir()}, 1, false},
		"three nodes to test": {[]string{"--test-api", "--test-nodes=3"}, 3, true},
	} {
		t.Run(name, func(t *testing.T) {
			stdin, toChild := io.Pipe()
			fromChild, stderr := io.Pipe()
			root := rootCommand()
			root.SetIn(stdin)
			root.SetErr(stderr)
			root.SetArgs(append(strings.Fields("serve --ready-json --exit-with-stdin --log-level=error --listen=127.0.0.1:0 "+
				"--set=moldau.admin.listener=127.0.0.1:0 --set=moldau.registry.listener=127.0.0.1:0"), tc.flags...))
			done := make(chan error, 1)
			go func() {
				err := root.ExecuteContext(t.Context())
				stderr.CloseWithError(err)
				done <- err
			}()

			var line readyLine
			if err := json.NewDecoder(fromChild).Decode(&line); err != nil {
				t.Fatal(err)
			}
			brokers := strings.Split(line.BootstrapServers, ",")
			if len(brokers) != tc.nodes || len(line.RegistryURLs) != tc.nodes || (line.TestAPIURL != "") != tc.testAPI {
				t.Fatalf("the ready line is %+v", line)
			}
			for _, address := range brokers {
				conn, err := net.Dial("tcp", address)
				if err != nil {
					t.Fatal(err)
				}
				conn.Close()
			}
			urls := []string{line.ConsoleURL, line.RegistryURLs[tc.nodes-1] + "/subjects"}
			if tc.testAPI {
				urls = append(urls, line.TestAPIURL+"/status")
			}
			for _, url := range urls {
				resp, err := http.Get(url)
				if err != nil || resp.StatusCode != http.StatusOK {
					t.Fatalf("GET %s: %v, %v", url, resp, err)
				}
				resp.Body.Close()
			}

			toChild.Close()
			if err := <-done; err != nil {
				t.Error(err)
			}
		})
	}
}
