package s3

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	awsconfig "github.com/aws/aws-sdk-go-v2/config"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/roots"
)

// setAWS replaces the machine's settings of AWS. In a variable, DIR stands for the home with the two files.
func setAWS(t testing.TB, variables, config, credentials string) {
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	dir := t.TempDir()
	t.Setenv("HOME", dir)
	// The SDK has looked for the home at its initialization.
	configs, keys := awsconfig.DefaultSharedConfigFiles, awsconfig.DefaultSharedCredentialsFiles
	t.Cleanup(func() { awsconfig.DefaultSharedConfigFiles, awsconfig.DefaultSharedCredentialsFiles = configs, keys })
	awsconfig.DefaultSharedConfigFiles = []string{filepath.Join(dir, ".aws", "config")}
	awsconfig.DefaultSharedCredentialsFiles = []string{filepath.Join(dir, ".aws", "credentials")}
	must(t, os.Mkdir(filepath.Join(dir, ".aws"), 0o700))
	for name, text := range map[string]string{".aws/config": config, ".aws/credentials": credentials, "token": "jwt"} {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(strings.NewReplacer(";", "\n", "DIR", dir).Replace(text)), 0o600))
	}
	for v := range strings.FieldsSeq(variables) {
		name, value, _ := strings.Cut(v, "=")
		t.Setenv("AWS_"+name, strings.ReplaceAll(value, "DIR", dir))
	}
}

var signedBy = regexp.MustCompile(`Credential=([^/]*)|$`)

// fakeAmazon notes who has put an object where. The key of a role names the role, who has asked for it, and which server.
func fakeAmazon(put *string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		signer := signedBy.FindStringSubmatch(r.Header.Get("Authorization"))[1]
		switch {
		case r.Method == http.MethodPost:
			fmt.Fprintf(w, `<%[1]sResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><%[1]sResult><Credentials><AccessKeyId>%s(%s)@%s</AccessKeyId>`+
				`<SecretAccessKey>s</SecretAccessKey><Expiration>%s</Expiration></Credentials></%[1]sResult></%[1]sResponse>`,
				r.FormValue("Action"), r.FormValue("RoleArn")+r.FormValue("ExternalId"), signer+r.FormValue("WebIdentityToken"), cmp.Or(r.Host, r.URL.Host),
				time.Now().Add(time.Hour).UTC().Format(time.RFC3339))
		case strings.HasSuffix(r.URL.Path, "/security-credentials/role"):
			io.WriteString(w, `{"Code": "Success", "AccessKeyId": "machine", "SecretAccessKey": "s", "Expiration": "2200-01-01T00:00:00Z"}`)
		case r.URL.Path == "/v1/credentials":
			fmt.Fprintf(w, `{"AccessKeyId": "container(%s)", "SecretAccessKey": "s"}`, r.Header.Get("Authorization"))
		case strings.HasPrefix(r.URL.Path, "/latest/"):
			w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "60")
			io.WriteString(w, "role")
		default:
			*put = signer + " " + strings.Split(r.URL.String(), "?")[0]
		}
	}
}

func TestSettingsOfAWSWorkOrAreRejected(t *testing.T) {
	const (
		env    = "ACCESS_KEY_ID=env SECRET_ACCESS_KEY=hush "
		keys   = "[base];aws_access_key_id=base;aws_secret_access_key=hush"
		role   = "[profile p];role_arn=r;"
		amazon = " https://bkt.s3.us-east-1.amazonaws.com/k"
		sts    = "@sts.us-east-1.amazonaws.com"
	)
	for name, tc := range map[string]struct{ query, variables, config, credentials, want string }{
		"the machine's role":          {"", "", "", "", "machine" + amazon},
		"keys in the environment":     {"", env, "", keys, "env" + amazon},
		"a profile with keys":         {"", "PROFILE=base", "[profile base];region=eu-west-1", keys, "base https://bkt.s3.eu-west-1.amazonaws.com/k"},
		"an endpoint":                 {"", env + "ENDPOINT_URL=http://all", "", "", "env http://all/bkt/k"},
		"an endpoint for S3":          {"", env + "ENDPOINT_URL=http://all ENDPOINT_URL_S3=http://s3", "", "", "env http://s3/bkt/k"},
		"an endpoint in the profile":  {"", env, "[default];endpoint_url=http://p", "", "env http://p/bkt/k"},
		"the URL's endpoint is first": {"endpoint=https://own:1&addressing=virtual", env + "ENDPOINT_URL=http://all", "", "", "env https://bkt.own:1/k"},
		"endpoints are ignored":       {"", env + "ENDPOINT_URL=http://all IGNORE_CONFIGURED_ENDPOINT_URLS=true", "", "", "env" + amazon},
		"Amazon with a path":          {"addressing=path", env, "", "", "env https://s3.us-east-1.amazonaws.com/bkt/k"},
		"a role":                      {"", "PROFILE=p", role + "source_profile=base;external_id=-x", keys, "r-x(base)" + sts + amazon},
		"a role of the default":       {"", "ENDPOINT_URL_STS=http://sts", "", "[default];role_arn=r;source_profile=base;" + keys, "r(base)@sts" + amazon},
		"a role of a role":            {"", "PROFILE=q", "[profile q];role_arn=q;source_profile=p;" + role + "source_profile=base", keys, "q(r(base)" + sts + ")" + sts + amazon},
		"a profile is its own source": {"", "PROFILE=base", "[profile base];role_arn=r;source_profile=base", keys, "r(base)" + sts + amazon},
		"a role of the environment":   {"", env + "PROFILE=p", role + "credential_source=Environment", "", "r(env)" + sts + amazon},
		"a role of the machine":       {"", "PROFILE=p", role + "credential_source=Ec2InstanceMetadata", "", "r(machine)" + sts + amazon},
		"a token in the profile":      {"", "PROFILE=p", role + "web_identity_token_file=DIR/token", "", "r(jwt)" + sts + amazon},
		"a token of the pod":          {"", "ROLE_ARN=pod WEB_IDENTITY_TOKEN_FILE=DIR/token", "", "", "pod(jwt)" + sts + amazon},
		"EKS Pod Identity":            {"", "CONTAINER_CREDENTIALS_FULL_URI=http://169.254.170.23/v1/credentials CONTAINER_AUTHORIZATION_TOKEN_FILE=DIR/token", "", "", "container(jwt)" + amazon},
		"a task of ECS":               {"", "CONTAINER_CREDENTIALS_RELATIVE_URI=/v1/credentials", "", "", "container()" + amazon},
		"a role without a source":     {"", "PROFILE=p", role, "", "r(machine)" + sts + amazon},
		"FIPS":                        {"", env + "USE_FIPS_ENDPOINT=true", "", "", "env https://bkt.s3-fips.us-east-1.amazonaws.com/k"},
		"FIPS and an endpoint":        {"endpoint=https://own", env + "USE_FIPS_ENDPOINT=true", "", "", "env https://own/bkt/k"},
		"a section of services":       {"", env, "[default];services=own;[services own];s3 =;  endpoint_url = http://own", "", "env http://own/bkt/k"},

		"half a key":                  {"", "ACCESS_KEY_ID=env", "", "", "set both"},
		"half a key in a profile":     {"", "", "", "[default];aws_secret_access_key=hush", "partial credentials"},
		"a missing profile":           {"", "PROFILE=none", "", keys, "profile, none"},
		"a missing file":              {"", "SHARED_CREDENTIALS_FILE=DIR/none", "", "", "is missing"},
		"a broken file":               {"", "SHARED_CREDENTIALS_FILE=DIR/.aws/credentials", "", "hush", "has no keys"},
		"a process that fails":        {"", "", "[default];credential_process=exit 1", "", "credential_process"},
		"a process with wrong output": {"", "", "[default];credential_process=echo hush", "", "credential_process"},
		"a role with no such source":  {"", "PROFILE=p", role + "source_profile=none", "", "of profile none"},
		"a role with a code":          {"", "PROFILE=p", role + "source_profile=base;mfa_serial=1", keys, "MFA"},
		"roles in a circle":           {"", "PROFILE=p", role + "source_profile=p", "", "of profile p"},
		"a role and other keys":       {"", env + "PROFILE=p", role + "source_profile=base", keys, "remove one"},
		"a role of no container":      {"", "PROFILE=p", role + "credential_source=EcsContainer", "", "EcsContainer was specified"},
		"a role without a token":      {"", "ROLE_ARN=r", "", "", "AWS_ROLE_ARN needs"},
		"no machine":                  {"", "EC2_METADATA_DISABLED=true", "", "", "no credentials"},
		"an endpoint with a secret":   {"", env + "ENDPOINT_URL=http://u:hush@all", "", "", "write the endpoint as"},
		"a wrong addressing":          {"addressing=host", env, "", "", "addressing must be"},
	} {
		t.Run(name, func(t *testing.T) {
			setAWS(t, tc.variables, tc.config, tc.credentials)
			var put string
			s, err := openWith("s3://bkt?"+tc.query, respond(fakeAmazon(&put)))
			if err == nil {
				err = objectstore.PutBytes(t.Context(), s, "k", nil)
			}
			if err == nil && put != tc.want || err != nil && (put != "" || !strings.Contains(err.Error(), tc.want) || strings.Contains(err.Error(), "hush")) {
				t.Errorf("got %q, %v; want %q", put, err, tc.want)
			}
		})
	}
}

func TestCABundle(t *testing.T) {
	server := httptest.NewUnstartedServer(fakeS3(objectstore.NewMem()))
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	server.StartTLS()
	defer server.Close()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	must(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	for bundle, want := range map[string]string{ca: "<nil>", "": "name the server's CA in AWS_CA_BUNDLE", "DIR/token": "CA bundle", "DIR/none": "none"} {
		setAWS(t, "ACCESS_KEY_ID=a SECRET_ACCESS_KEY=b CA_BUNDLE="+bundle, "", "")
		s, err := Open("s3://bucket?endpoint="+server.URL, nil)
		if err == nil {
			err = objectstore.PutBytes(t.Context(), s, "k", nil)
			objectstore.CloseIdle(s)
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: got %v, want %q", bundle, err, want)
		}
	}
}

func TestKeysInAFileAreRotated(t *testing.T) {
	setAWS(t, "", "", "[default];aws_access_key_id=old;aws_secret_access_key=s")
	valid := "old"
	s, err := openWith("s3://bkt", respond(func(w http.ResponseWriter, r *http.Request) {
		if signedBy.FindStringSubmatch(r.Header.Get("Authorization"))[1] != valid {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	must(t, err)
	must(t, s.Delete(t.Context(), "k"))

	valid = "new"
	if err := s.Delete(t.Context(), "k"); !errors.Is(err, objectstore.ErrDenied) {
		t.Fatalf("the revoked key got %v", err)
	}
	file := filepath.Join(os.Getenv("HOME"), ".aws", "credentials")
	must(t, os.WriteFile(file, []byte("[default]\naws_access_key_id=new\naws_secret_access_key=s"), 0o600))
	must(t, s.Delete(t.Context(), "k"))
}

// TestKeysOfAProcessExpireOnTheWay has a server for which the keys have expired, while they are valid by our clock.
func TestKeysOfAProcessExpireOnTheWay(t *testing.T) {
	setAWS(t, "", "[default];credential_process=cat DIR/token", "")
	issue := func(token string) {
		keys := `{"Version": 1, "AccessKeyId": "a", "SecretAccessKey": "s", "SessionToken": "` + token + `", "Expiration": "2200-01-01T00:00:00Z"}`
		must(t, os.WriteFile(filepath.Join(os.Getenv("HOME"), "token"), []byte(keys), 0o600))
	}
	s, err := openWith("s3://bkt", respond(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Amz-Security-Token") == "old" {
			http.Error(w, "<Error><Code>ExpiredToken</Code></Error>", http.StatusBadRequest)
		}
	}))
	must(t, err)
	issue("old")
	if err := objectstore.PutBytes(t.Context(), s, "k", []byte("data")); err == nil || objectstore.IsFinal(err) {
		t.Errorf("before the renewal: got %v, want an error that may pass", err)
	}
	issue("new")
	must(t, objectstore.PutBytes(t.Context(), s, "k", []byte("data")))
}

func TestRoleIsRenewedWithTheNewToken(t *testing.T) {
	setAWS(t, "ROLE_ARN=pod WEB_IDENTITY_TOKEN_FILE=DIR/token", "", "")
	synctest.Test(t, func(t *testing.T) {
		var put string
		s, err := openWith("s3://bkt", respond(fakeAmazon(&put)))
		must(t, err)
		wantSigner := func(want string) {
			if must(t, objectstore.PutBytes(t.Context(), s, "k", nil)); !strings.HasPrefix(put, want) {
				t.Errorf("got %q, want %q", put, want)
			}
		}
		wantSigner("pod(jwt)")
		must(t, os.WriteFile(os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE"), []byte("next"), 0o600))
		wantSigner("pod(jwt)")
		time.Sleep(time.Hour)
		wantSigner("pod(next)")
	})
}

// TestProxyWithBundledRoots is a pod with a role, in an image without root certificates and behind a proxy. A process
// reads its roots and proxies only once, so the client runs in a child.
func TestProxyWithBundledRoots(t *testing.T) {
	if certificate := os.Getenv("TEST_BUNDLED_ROOT"); certificate != "" {
		roots.SetFallback(func() *x509.CertPool {
			pool := x509.NewCertPool()
			pool.AppendCertsFromPEM([]byte(certificate))
			return pool
		})
		s, err := Open("s3://bkt?endpoint=https://s3.example.com", nil)
		must(t, err)
		must(t, objectstore.PutBytes(t.Context(), s, "k", nil))
		return
	}
	if runtime.GOOS != "linux" {
		t.Skip("only Linux can hide its root certificates")
	}
	var put string
	server := httptest.NewTLSServer(fakeAmazon(&put)) // Its certificate is for *.example.com.
	defer server.Close()
	tunnels := make(chan string, 10)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		tunnels <- r.Host
		to, err := net.Dial("tcp", server.Listener.Addr().String())
		if err != nil {
			t.Error(err)
			return
		}
		defer to.Close()
		from, _, _ := http.NewResponseController(w).Hijack()
		defer from.Close()
		io.WriteString(from, "HTTP/1.1 200 OK\r\n\r\n")
		go io.Copy(from, to)
		io.Copy(to, from)
	}))
	defer proxy.Close()

	setAWS(t, "ROLE_ARN=pod WEB_IDENTITY_TOKEN_FILE=DIR/token ENDPOINT_URL_STS=https://sts.example.com", "", "")
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), "HTTPS_PROXY="+proxy.URL, "NO_PROXY=", "no_proxy=",
		"SSL_CERT_FILE="+os.DevNull, "SSL_CERT_DIR="+t.TempDir(),
		"TEST_BUNDLED_ROOT="+string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	if out, err := child.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	server.Close() // It waits for the handler that writes put.
	if got := <-tunnels + " " + <-tunnels; got != "sts.example.com:443 s3.example.com:443" || !strings.HasPrefix(put, "pod(jwt)") {
		t.Errorf("the proxy saw %q, and the server %q", got, put)
	}
}
