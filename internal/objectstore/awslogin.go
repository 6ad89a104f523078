package objectstore

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// login finds the credentials that AWS's variables and files choose. If those cannot be had, it fails. It never goes on to
// the next source, because that would sign with another identity.
type login struct {
	*credentials.CredContext
	region string
}

// identity is a set of keys, and the provider that knows when they expire.
type identity struct {
	credentials.Value
	provider credentials.Provider
}

const adviceForKeys = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE"

func (l login) find() (identity, error) {
	name, named := profileName()
	p, err := readProfile(name)
	if err != nil {
		return identity{}, err
	}
	env, _ := new(credentials.EnvAWS).RetrieveWithCredContext(nil) // It never fails.
	hasKeys := env.AccessKeyID != "" || env.SecretAccessKey != ""
	switch file := os.Getenv("AWS_SHARED_CREDENTIALS_FILE"); {
	case os.Getenv("AWS_ROLE_ARN") != "" && os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") == "":
		return identity{}, errors.New("AWS_ROLE_ARN needs AWS_WEB_IDENTITY_TOKEN_FILE; for another role, use a profile with role_arn")
	case p["role_arn"] != "" && (!hasKeys || p["credential_source"] == "Environment"):
		return l.fromProfile(p, []string{name})
	case p["role_arn"] != "" && named:
		return identity{}, fmt.Errorf("the profile %s has role_arn, and AWS_ACCESS_KEY_ID is set, too; remove one, or give the profile credential_source = Environment", name)
	case hasKeys:
		return l.fromEnvironment()
	case p.hasCredentials():
		return l.fromProfile(p, []string{name})
	case named && p == nil:
		return identity{}, fmt.Errorf("AWS_PROFILE names the profile %s, and no file of AWS has it", name)
	case file != "" && file != os.DevNull:
		return identity{}, fmt.Errorf("AWS_SHARED_CREDENTIALS_FILE names %s, which is missing or has no keys for the profile %s", file, name)
	}
	id, err := l.fromMachine(p)
	if err != nil {
		err = fmt.Errorf("no credentials; %s; the role of this machine: %w", adviceForKeys, err)
	}
	return id, err
}

func (p profile) hasCredentials() bool {
	return slices.ContainsFunc([]string{
		"aws_access_key_id", "aws_secret_access_key", "credential_process", "sso_session", "sso_start_url", "sso_role_name",
		"login_session", "web_identity_token_file", "source_profile", "credential_source",
	}, func(name string) bool { return p[name] != "" })
}

func (l login) retrieve(p credentials.Provider) (identity, error) {
	keys, err := p.RetrieveWithCredContext(l.CredContext)
	if err == nil && (keys.AccessKeyID == "" || keys.SecretAccessKey == "") {
		err = errors.New("the key or its secret is missing")
	}
	return identity{keys, p}, err
}

func (l login) fromEnvironment() (identity, error) {
	id, err := l.retrieve(new(credentials.EnvAWS))
	if err != nil {
		err = fmt.Errorf("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY: %w", err)
	}
	return id, err
}

// machineSource says where credentials.IAM will look, in the words of the setting credential_source.
func machineSource() string {
	switch {
	case os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		return "WebIdentity"
	case os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")+os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI") != "":
		return "EcsContainer"
	}
	return "Ec2InstanceMetadata"
}

// fromMachine returns the role of the pod, the container or the machine.
func (l login) fromMachine(p profile) (_ identity, err error) {
	iam := &credentials.IAM{Region: l.region}
	switch machineSource() {
	case "WebIdentity":
		if iam.Endpoint, err = l.tokenService(p); err != nil {
			return identity{}, err
		}
	case "Ec2InstanceMetadata":
		if p.isOn("ec2_metadata_disabled") {
			return identity{}, errors.New("AWS_EC2_METADATA_DISABLED is true")
		}
		iam.Endpoint = p.setting("ec2_metadata_service_endpoint")
		if iam.Endpoint == "" && strings.EqualFold(p.setting("ec2_metadata_service_endpoint_mode"), "IPv6") {
			iam.Endpoint = "http://[fd00:ec2::254]"
		}
	}
	return l.retrieve(iam)
}

// tokenService returns the URL of STS.
func (l login) tokenService(p profile) (string, error) {
	u, err := p.endpoint("STS")
	if u == nil {
		return "https://" + amazonHost("sts", l.region), err
	}
	return u.String(), nil
}

// fromProfile returns the credentials of the last profile in a chain, in which each is the source_profile of the one before.
func (l login) fromProfile(p profile, chain []string) (id identity, err error) {
	name := chain[len(chain)-1]
	// As in AWS's tools, the keys of a source profile come before its role. So a profile can be its own source.
	if p["role_arn"] == "" || len(chain) > 1 && p["aws_access_key_id"] != "" {
		id, err = l.retrieve(&credentials.FileAWSCredentials{Profile: name})
	} else {
		id, err = l.assumeRole(p, chain)
	}
	if err != nil {
		err = fmt.Errorf("the profile %s: %w", name, err)
	}
	return id, err
}

func (l login) assumeRole(p profile, chain []string) (identity, error) {
	sts, err := l.tokenService(p)
	if err != nil {
		return identity{}, err
	}
	seconds, err := strconv.Atoi(cmp.Or(p["duration_seconds"], "3600"))
	session := cmp.Or(p["role_session_name"], "moldau")
	switch {
	case err != nil:
		return identity{}, errors.New("duration_seconds is no number")
	case p["mfa_serial"] != "":
		return identity{}, errors.New("mfa_serial is not supported, because nobody can type a code")
	case p["web_identity_token_file"] != "" && machineSource() == "WebIdentity": // The provider would prefer the variables.
		return identity{}, errors.New("it has web_identity_token_file, and AWS_WEB_IDENTITY_TOKEN_FILE is set, too; remove one")
	case p["web_identity_token_file"] != "":
		iam := &credentials.IAM{Endpoint: sts}
		iam.EKSIdentity.TokenFile, iam.EKSIdentity.RoleARN, iam.EKSIdentity.RoleSessionName = p["web_identity_token_file"], p["role_arn"], session
		return l.retrieve(iam)
	}
	source, err := l.sourceOf(p, chain)
	if err != nil {
		return identity{}, err
	}
	return l.retrieve(&credentials.STSAssumeRole{STSEndpoint: sts, Options: credentials.STSAssumeRoleOptions{
		AccessKey: source.AccessKeyID, SecretKey: source.SecretAccessKey, SessionToken: source.SessionToken, Location: l.region,
		RoleARN: p["role_arn"], RoleSessionName: session, ExternalID: p["external_id"], DurationSeconds: seconds,
	}})
}

// maxChain ends profiles that name each other in a circle.
const maxChain = 8

// sourceOf returns the credentials with which a profile asks for its role.
func (l login) sourceOf(p profile, chain []string) (identity, error) {
	switch name, source := p["source_profile"], p["credential_source"]; {
	case (name == "") == (source == ""):
		return identity{}, errors.New("role_arn needs one of source_profile, credential_source and web_identity_token_file")
	case source == "Environment":
		return l.fromEnvironment()
	case source == machineSource():
		return l.fromMachine(p)
	case source != "":
		return identity{}, fmt.Errorf("credential_source is %s, but the variables of AWS choose %s", source, machineSource())
	case len(chain) == maxChain:
		return identity{}, errors.New("source_profile leads in a circle")
	default:
		next, err := readProfile(name)
		if err != nil {
			return identity{}, err
		}
		return l.fromProfile(next, append(chain, name))
	}
}
