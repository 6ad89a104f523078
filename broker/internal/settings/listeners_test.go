package settings

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestParseListeners(t *testing.T) {
	for name, tc := range map[string]struct {
		listen   string
		settings map[string]string
		want     []Listener
		wantErr  string
	}{
		"nothing set": {
			want: []Listener{{Name: "PLAINTEXT", Protocol: "PLAINTEXT", Host: "localhost", Port: 9092, AdvertisedHost: "localhost"}},
		},
		"an advertised loopback address keeps the default closed": {
			settings: map[string]string{"advertised.listeners": "PLAINTEXT://[::1]:19092"},
			want:     []Listener{{Name: "PLAINTEXT", Protocol: "PLAINTEXT", Host: "localhost", Port: 9092, AdvertisedHost: "::1", AdvertisedPort: 19092}},
		},
		"the name of the only voter keeps the default closed": {
			settings: map[string]string{"controller.quorum.voters": "1@host-1:9093"},
			want:     []Listener{{Name: "PLAINTEXT", Protocol: "PLAINTEXT", Host: "localhost", Port: 9092, AdvertisedHost: "localhost"}},
		},
		"an address for other machines opens the default": {
			settings: map[string]string{"advertised.listeners": "PLAINTEXT://host-1:9092"},
			want:     []Listener{{Name: "PLAINTEXT", Protocol: "PLAINTEXT", Port: 9092, AdvertisedHost: "host-1", AdvertisedPort: 9092}},
		},
		"a controller on another machine opens the default": {
			settings: map[string]string{"process.roles": "broker", "controller.quorum.voters": "2@host-2:9093"},
			want:     []Listener{{Name: "PLAINTEXT", Protocol: "PLAINTEXT", Port: 9092}},
		},
		"a free port": {
			listen: "127.0.0.1:0",
			want:   []Listener{{Name: "PLAINTEXT", Protocol: "PLAINTEXT", Host: "127.0.0.1", AdvertisedHost: "127.0.0.1"}},
		},
		"every interface advertises what the client reached": {
			settings: map[string]string{"listeners": "PLAINTEXT://:9092"},
			want:     []Listener{{Name: "PLAINTEXT", Protocol: "PLAINTEXT", Port: 9092}},
		},
		"Kafka's own single node compose file": {
			settings: map[string]string{
				"listeners":                      "CONTROLLER://:29093,PLAINTEXT_HOST://:9092,PLAINTEXT://:19092",
				"advertised.listeners":           "PLAINTEXT_HOST://localhost:9092,PLAINTEXT://broker:19092",
				"listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
				"controller.listener.names":      "CONTROLLER",
				"controller.quorum.voters":       "1@broker:29093",
				"inter.broker.listener.name":     "PLAINTEXT",
			},
			want: []Listener{
				{Name: "PLAINTEXT_HOST", Protocol: "PLAINTEXT", Port: 9092, AdvertisedHost: "localhost", AdvertisedPort: 9092},
				{Name: "PLAINTEXT", Protocol: "PLAINTEXT", Port: 19092, AdvertisedHost: "broker", AdvertisedPort: 19092},
			},
		},
		"a trailing comma and a dash in a name": {
			settings: map[string]string{
				"listeners":                      "TC-0://0.0.0.0:9092",
				"advertised.listeners":           "TC-0://localhost:49153,",
				"listener.security.protocol.map": "tc-0:plaintext",
			},
			want: []Listener{{Name: "TC-0", Protocol: "PLAINTEXT", Host: "0.0.0.0", Port: 9092, AdvertisedHost: "localhost", AdvertisedPort: 49153}},
		},
		"an IPv6 address": {
			settings: map[string]string{"listeners": "PLAINTEXT://[::1]:9092"},
			want:     []Listener{{Name: "PLAINTEXT", Protocol: "PLAINTEXT", Host: "::1", Port: 9092, AdvertisedHost: "::1"}},
		},
		"encryption asked for": {
			settings: map[string]string{"listeners": "SSL://:9093"},
			want:     []Listener{{Name: "SSL", Protocol: "SSL", Port: 9093}},
		},
		"the shortcuts secure a plaintext listener": {
			settings: map[string]string{"listeners": "PLAINTEXT://:9092", "moldau.users": "a:b", "moldau.tls": "true"},
			want:     []Listener{{Name: "PLAINTEXT", Protocol: "SASL_SSL", Port: 9092}},
		},
		"the shortcuts change nothing if a listener is secured": {
			settings: map[string]string{"listeners": "PLAINTEXT://:9092,SASL_SSL://:9094", "moldau.users": "a:b", "moldau.tls": "true"},
			want:     []Listener{{Name: "PLAINTEXT", Protocol: "PLAINTEXT", Port: 9092}, {Name: "SASL_SSL", Protocol: "SASL_SSL", Port: 9094}},
		},
		"--listen must not replace a secured listener": {
			listen:   "127.0.0.1:0",
			settings: map[string]string{"listeners": "SSL://:9093"},
			wantErr:  "without TLS and SASL",
		},
		"--listen must not replace a secured listener beside a controller listener": {
			listen:   "127.0.0.1:0",
			settings: map[string]string{"listeners": "SSL://:9092,CONTROLLER://:9093"},
			wantErr:  "without TLS and SASL",
		},
		"--listen keeps the protocol of the default listener": {
			listen:   "127.0.0.1:0",
			settings: map[string]string{"listener.security.protocol.map": "PLAINTEXT:SASL_SSL"},
			want:     []Listener{{Name: "PLAINTEXT", Protocol: "SASL_SSL", Host: "127.0.0.1", AdvertisedHost: "127.0.0.1"}},
		},
		"--listen does not hide a misspelled protocol": {
			listen:   "127.0.0.1:0",
			settings: map[string]string{"listener.security.protocol.map": "PLAINTEXT:SASL_TLS"},
			wantErr:  "SASL_TLS",
		},
		"a controller listener beside a secured one needs a protocol": {
			settings: map[string]string{"listeners": "SSL://:9092,CONTROLLER://:9093"},
			wantErr:  "no entry for the controller listener",
		},
		"no protocol for a name": {
			settings: map[string]string{"listeners": "INSIDE://:9093"},
			wantErr:  "add INSIDE:PLAINTEXT",
		},
		"advertised wildcard": {
			settings: map[string]string{"advertised.listeners": "PLAINTEXT://0.0.0.0:9092"},
			wantErr:  "clients cannot connect to 0.0.0.0",
		},
		"advertised without a listener": {
			settings: map[string]string{"advertised.listeners": "OUTSIDE://h:9092"},
			wantErr:  "OUTSIDE is not in listeners",
		},
		"two listeners on a port": {
			settings: map[string]string{
				"listeners":                      "A://:9092,B://:9092",
				"listener.security.protocol.map": "A:PLAINTEXT,B:PLAINTEXT",
			},
			wantErr: "A and B have the same port 9092",
		},
		"no port":         {settings: map[string]string{"listeners": "PLAINTEXT://host"}, wantErr: "NAME://HOST:PORT"},
		"port too large":  {settings: map[string]string{"listeners": "PLAINTEXT://host:70000"}, wantErr: "0 to 65535"},
		"controller only": {settings: map[string]string{"listeners": "CONTROLLER://:9093"}, wantErr: "no listener for clients"},
	} {
		t.Run(name, func(t *testing.T) {
			s, err := Parse(tc.settings, "d", tc.listen)
			if tc.wantErr != "" {
				if err == nil || !strings.Contains(err.Error(), tc.wantErr) {
					t.Fatalf("error %v, want one about %q", err, tc.wantErr)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(tc.want, s.Listeners); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func TestAdvertisedAddress(t *testing.T) {
	for name, tc := range map[string]struct {
		l               Listener
		address, serves string
	}{
		"nothing":    {Listener{Port: 9092}, "", "whoever reaches that address itself, by a forwarded port or without"},
		"localhost":  {Listener{AdvertisedHost: "localhost", Port: 9092}, "localhost:9092", "clients on this machine"},
		"loopback":   {Listener{AdvertisedHost: "::1", AdvertisedPort: 1, Port: 2}, "[::1]:1", "clients on this machine"},
		"a name":     {Listener{AdvertisedHost: "kafka", AdvertisedPort: 1}, "kafka:1", "whoever resolves and reaches kafka"},
		"an address": {Listener{AdvertisedHost: "10.0.0.1", AdvertisedPort: 1}, "10.0.0.1:1", "whoever reaches 10.0.0.1"},
	} {
		t.Run(name, func(t *testing.T) {
			if address, serves := tc.l.AdvertisedAddress(); address != tc.address || serves != tc.serves {
				t.Errorf("%q for %q, want %q for %q", address, serves, tc.address, tc.serves)
			}
		})
	}
}

func TestAdvertisedLoopbackNameOpensNoInterface(t *testing.T) {
	s, err := Parse(map[string]string{"advertised.listeners": "PLAINTEXT://kafka.localhost:9092"}, "", "")
	if err != nil {
		t.Fatal(err)
	}
	if got := s.Static["listeners"]; got != "PLAINTEXT://localhost:9092" {
		t.Errorf("the node listens on %s", got)
	}
}
