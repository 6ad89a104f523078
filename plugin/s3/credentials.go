package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/moldau-broker/moldau/internal/objectstore"
)

// credentialsTimeout is how long a call waits for credentials.
const credentialsTimeout = 10 * time.Second

// authenticate returns a client of the SDK and its credentials. The SDK caches them. It renews those of a credential_process
// when they have expired, and the others earlier. Every error is an [objectstore.ErrDenied].
func (c *client) authenticate(ctx context.Context) (_ *awss3.Client, keys aws.Credentials, _ error) {
	ctx, cancel := context.WithTimeout(ctx, credentialsTimeout)
	defer cancel()
	api, err := c.currentAPI(ctx)
	if err != nil {
		return nil, keys, fmt.Errorf("%w: %s", objectstore.ErrDenied, objectstore.Printable(err.Error()))
	}
	if keys, err = api.Options().Credentials.Retrieve(ctx); err == nil {
		return api, keys, nil
	}
	c.forget(api)
	if _, ok := errors.AsType[*processcreds.ProviderError](err); ok { // Its text may quote the output of the process.
		err = errors.New("the credential_process of the profile has failed, or its output is invalid; try it in a shell")
	}
	return nil, keys, fmt.Errorf("%w: no credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, a profile or a role: %s",
		objectstore.ErrDenied, objectstore.Printable(err.Error()))
}

func areSameKeys(a, b aws.Credentials) bool {
	return a.AccessKeyID == b.AccessKeyID && a.SecretAccessKey == b.SecretAccessKey && a.SessionToken == b.SessionToken
}

func (c *client) currentAPI(ctx context.Context) (*awss3.Client, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.api != nil {
		return c.mu.api, nil
	}
	cfg, err := c.loadConfig(ctx, c.credentialsHTTP())
	if err != nil {
		return nil, err
	}
	env, profile := sourcesOf(cfg)
	if profile.CredentialSource == "Environment" { // The SDK assumes such a role only if the program names the profile.
		cfg, err = c.loadConfig(ctx, c.credentialsHTTP(), config.WithSharedConfigProfile(profile.Profile))
	} else {
		err = checkIdentity(cfg.Credentials, env, profile)
	}
	if err != nil {
		return nil, err
	}
	c.mu.api = awss3.NewFromConfig(cfg, c.configure)
	return c.mu.api, nil
}

// forget makes the next call read the settings again. The SDK reads a file with keys only once, but keys are rotated.
func (c *client) forget(api *awss3.Client) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.api == api {
		c.mu.api = nil
	}
}

func sourcesOf(cfg aws.Config) (env config.EnvConfig, profile config.SharedConfig) {
	for _, source := range cfg.ConfigSources {
		switch s := source.(type) {
		case config.EnvConfig:
			env = s
		case config.SharedConfig:
			profile = s
		}
	}
	return env, profile
}

// checkIdentity rejects settings that the SDK skips in silence. It would sign with another identity than they ask for.
func checkIdentity(chosen aws.CredentialsProvider, env config.EnvConfig, profile config.SharedConfig) error {
	isMachine := aws.IsCredentialsProvider(chosen, (*ec2rolecreds.Provider)(nil)) ||
		aws.IsCredentialsProvider(chosen, (*endpointcreds.Provider)(nil))
	switch file := env.SharedCredentialsFile; {
	case !env.Credentials.HasKeys() && cmp.Or(os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY")) != "":
		return errors.New("set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither")
	case env.RoleARN != "" && env.WebIdentityTokenFilePath == "":
		return errors.New("AWS_ROLE_ARN needs AWS_WEB_IDENTITY_TOKEN_FILE; for another role, use a profile with role_arn")
	case env.SharedConfigProfile != "" && profile.RoleARN != "" && (env.Credentials.HasKeys() || env.RoleARN != ""):
		return fmt.Errorf("the profile %s has role_arn, and the environment has credentials, too; remove one of them, "+
			"or give the profile credential_source = Environment", profile.Profile)
	case isMachine && file != "" && file != os.DevNull:
		return fmt.Errorf("AWS_SHARED_CREDENTIALS_FILE names %s, which is missing or has no keys for the profile", file)
	}
	return nil
}
