package objectstore

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"gopkg.in/ini.v1"
)

// profile has the settings of one profile in AWS's files, by their names there. It is nil if no file has the profile.
type profile map[string]string

// profileName returns the profile that the environment chooses, and whether it names one.
func profileName() (name string, named bool) {
	name = cmp.Or(os.Getenv("AWS_PROFILE"), os.Getenv("AWS_DEFAULT_PROFILE"))
	return cmp.Or(name, "default"), name != "" && name != "default"
}

// readProfile reads a profile from the file of settings and the file of credentials. The second overrides the first.
func readProfile(name string) (p profile, err error) {
	home, _ := os.UserHomeDir() // Without one, only the variables count.
	for _, file := range []struct{ variable, base, section string }{
		{"AWS_CONFIG_FILE", "config", "profile " + name}, {"AWS_SHARED_CREDENTIALS_FILE", "credentials", name},
	} {
		path := os.Getenv(file.variable)
		isNamed := path != ""
		if !isNamed && home != "" {
			path = filepath.Join(home, ".aws", file.base)
		}
		text, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) || err != nil && !isNamed { // A service may have no right to its home.
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file.variable, err)
		}
		parsed, err := ini.Load(text)
		if err != nil { // The parser's error may quote a secret.
			return nil, fmt.Errorf("%s is no file of AWS with [sections] and lines of NAME = VALUE", path)
		}
		section, err := parsed.GetSection(file.section)
		if err != nil && name == "default" {
			section, err = parsed.GetSection(name)
		}
		if err == nil {
			if p == nil {
				p = profile{}
			}
			maps.Copy(p, section.KeysHash())
		}
	}
	return p, nil
}

// setting returns the variable AWS_NAME, or else the profile's setting of that name.
func (p profile) setting(name string) string {
	return cmp.Or(os.Getenv("AWS_"+strings.ToUpper(name)), p[name])
}

func (p profile) isOn(name string) bool { return strings.EqualFold(p.setting(name), "true") }

// endpoint returns the server that the settings name for a service, S3 or STS. Nil means Amazon's usual one.
func (p profile) endpoint(service string) (*url.URL, error) {
	variable := "AWS_ENDPOINT_URL_" + service
	refuse := func(setting string) error {
		return fmt.Errorf("the setting %s of AWS is not supported; remove it, or name the server in %s", setting, variable)
	}
	if !p.isOn("ignore_configured_endpoint_urls") {
		text := cmp.Or(os.Getenv(variable), os.Getenv("AWS_ENDPOINT_URL"))
		if text == "" && p["services"] != "" {
			return nil, refuse("services")
		}
		if text = cmp.Or(text, p["endpoint_url"]); text != "" {
			u, err := parseEndpoint(text)
			if err != nil {
				return nil, fmt.Errorf("%s, AWS_ENDPOINT_URL or endpoint_url: %w", variable, err)
			}
			return u, nil
		}
	}
	for _, name := range []string{"use_fips_endpoint", "use_dualstack_endpoint", "use_accelerate_endpoint"} {
		if p.isOn(name) && (service == "S3" || name != "use_accelerate_endpoint") {
			return nil, refuse(name)
		}
	}
	return nil, nil //nolint:nilnil // See above.
}

// authorities returns the certificates of AWS_CA_BUNDLE, or nil. As in AWS's tools, they replace those of the machine.
func (p profile) authorities() (*x509.CertPool, error) {
	path := p.setting("ca_bundle")
	if path == "" {
		return nil, nil //nolint:nilnil // See above.
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("AWS_CA_BUNDLE or ca_bundle: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("AWS_CA_BUNDLE or ca_bundle: %s has no PEM certificate", path)
	}
	return pool, nil
}

// amazonHost returns the name of a service at Amazon.
func amazonHost(service, region string) string {
	if strings.HasPrefix(region, "cn-") {
		return service + "." + region + ".amazonaws.com.cn"
	}
	return service + "." + region + ".amazonaws.com"
}
