package objectstore

import (
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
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
	t.Setenv("USERPROFILE", dir)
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
				`<SecretAccessKey>s</SecretAccessKey><Expiration>2200-01-01T00:00:00Z</Expiration></Credentials></%[1]sResult></%[1]sResponse>`,
				r.FormValue("Action"), r.FormValue("RoleArn")+r.FormValue("ExternalId"), signer+r.FormValue("WebIdentityToken"), r.URL.Host)
		case strings.HasSuffix(r.URL.Path, "/security-credentials/role"):
			io.WriteString(w, `{"Code": "Success", "AccessKeyId": "machine", "SecretAccessKey": "s", "Expiration": "2200-01-01T00:00:00Z"}`)
		case strings.HasPrefix(r.URL.Path, "/latest/"):
			io.WriteString(w, "role")
		default:
			*put = signer + " " + r.URL.String()
		}
	}
}

func TestSettingsOfAWSWorkOrAreRefused(t *testing.T) {
	const (
		env    = "ACCESS_KEY_ID=env SECRET_ACCESS_KEY=hush "
		keys   = "[base];aws_access_key_id=base;aws_secret_access_key=hush"
		role   = "[profile p];role_arn=r;"
		amazon = " https://b.s3.us-east-1.amazonaws.com/k"
		sts    = "@sts.us-east-1.amazonaws.com"
	)
	for name, tc := range map[string]struct{ query, variables, config, credentials, want string }{
		"the machine's role":          {"", "", "", "", "machine" + amazon},
		"keys in the environment":     {"", env, "", keys, "env" + amazon},
		"a profile with keys":         {"", "PROFILE=base", "[profile base];region=eu-west-1", keys, "base https://b.s3.eu-west-1.amazonaws.com/k"},
		"an endpoint":                 {"", env + "ENDPOINT_URL=http://all", "", "", "env http://all/b/k"},
		"an endpoint for S3":          {"", env + "ENDPOINT_URL=http://all ENDPOINT_URL_S3=http://s3", "", "", "env http://s3/b/k"},
		"an endpoint in the profile":  {"", env, "[default];endpoint_url=http://p;s3 =;  addressing_style = virtual", "", "env http://b.p/k"},
		"the URL's endpoint is first": {"endpoint=https://own:1&addressing=virtual", env + "ENDPOINT_URL=http://all", "", "", "env https://b.own:1/k"},
		"endpoints are ignored":       {"", env + "ENDPOINT_URL=http://all IGNORE_CONFIGURED_ENDPOINT_URLS=true", "", "", "env" + amazon},
		"Amazon with a path":          {"addressing=path", env, "", "", "env https://s3.us-east-1.amazonaws.com/b/k"},
		"a role":                      {"", "PROFILE=p", role + "source_profile=base;external_id=-x", keys, "r-x(base)" + sts + amazon},
		"a role of the default":       {"", "ENDPOINT_URL_STS=http://sts", "", "[default];role_arn=r;source_profile=base;" + keys, "r(base)@sts" + amazon},
		"a role of a role":            {"", "PROFILE=q", "[profile q];role_arn=q;source_profile=p;" + role + "source_profile=base", keys, "q(r(base)" + sts + ")" + sts + amazon},
		"a profile is its own source": {"", "PROFILE=base", "[profile base];role_arn=r;source_profile=base", keys, "r(base)" + sts + amazon},
		"a role of the environment":   {"", env + "PROFILE=p", role + "credential_source=Environment", "", "r(env)" + sts + amazon},
		"a role of the machine":       {"", "PROFILE=p", role + "credential_source=Ec2InstanceMetadata", "", "r(machine)" + sts + amazon},
		"a token in the profile":      {"", "PROFILE=p", role + "web_identity_token_file=DIR/token", "", "r(jwt)" + sts + amazon},
		"a token of the pod":          {"", "ROLE_ARN=pod WEB_IDENTITY_TOKEN_FILE=DIR/token", "", "", "pod(jwt)" + sts + amazon},

		"half a key":                 {"", "ACCESS_KEY_ID=env", "", "", "its secret is missing"},
		"half a key in a profile":    {"", "", "", "[default];aws_secret_access_key=hush", "the profile default"},
		"a missing profile":          {"", "PROFILE=none", "", keys, "no file of AWS has it"},
		"a missing file":             {"", "SHARED_CREDENTIALS_FILE=DIR/none", "", "", "is missing"},
		"a broken file":              {"", "", "", "hush", "is no file of AWS"},
		"a process that fails":       {"", "", "[default];credential_process=DIR/none a", "", "the profile default"},
		"a role without a source":    {"", "PROFILE=p", role, "", "role_arn needs one of"},
		"a role with no such source": {"", "PROFILE=p", role + "source_profile=none", "", "the profile none"},
		"a role with a code":         {"", "PROFILE=p", role + "source_profile=base;mfa_serial=1", keys, "mfa_serial is not supported"},
		"roles in a circle":          {"", "PROFILE=p", role + "source_profile=p", "", "in a circle"},
		"a role and other keys":      {"", env + "PROFILE=p", role + "source_profile=base", keys, "remove one"},
		"a role of no container":     {"", "PROFILE=p", role + "credential_source=EcsContainer", "", "credential_source is EcsContainer"},
		"a role without a token":     {"", "ROLE_ARN=r", "", "", "AWS_ROLE_ARN needs"},
		"no machine":                 {"", "EC2_METADATA_DISABLED=true", "", "", "no credentials"},
		"FIPS":                       {"", env + "USE_FIPS_ENDPOINT=true", "", "", "use_fips_endpoint of AWS is not supported"},
		"a section of services":      {"", env, "[default];services=own", "", "services of AWS is not supported"},
		"an endpoint with a secret":  {"", env + "ENDPOINT_URL=http://u:hush@all", "", "", "write the endpoint as"},
		"a wrong addressing":         {"addressing=host", env, "", "", "addressing must be"},
	} {
		t.Run(name, func(t *testing.T) {
			setAWS(t, tc.variables, tc.config, tc.credentials)
			var put string
			var s *S3
			at, err := parseURL("s3://b?" + tc.query)
			if at.s3.Transport = answer(fakeAmazon(&put)); err == nil {
				s, err = NewS3(at.s3)
			}
			if err == nil {
				err = PutBytes(t.Context(), s, "k", nil)
			}
			if err == nil && put != tc.want || err != nil && (put != "" || !strings.Contains(err.Error(), tc.want) || strings.Contains(err.Error(), "hush")) {
				t.Errorf("got %q, %v; want %q", put, err, tc.want)
			}
		})
	}
}

func TestOwnAuthority(t *testing.T) {
	server := httptest.NewUnstartedServer(fakeS3(NewMem()))
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	server.StartTLS()
	defer server.Close()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	must(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	for bundle, want := range map[string]string{ca: "<nil>", "": "name the server's authority in AWS_CA_BUNDLE", "DIR/token": "has no PEM certificate", "DIR/none": "AWS_CA_BUNDLE"} {
		setAWS(t, "ACCESS_KEY_ID=a SECRET_ACCESS_KEY=b CA_BUNDLE="+bundle, "", "")
		s, err := Open("s3://bucket?endpoint="+server.URL, nil)
		if err == nil {
			err = PutBytes(t.Context(), s, "k", nil)
			CloseIdle(s)
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: got %v, want %q", bundle, err, want)
		}
	}
}
