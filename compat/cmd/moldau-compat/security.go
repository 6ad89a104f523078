package main

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"

	"github.com/moldau-broker/moldau/compat/internal/textfile"
	"github.com/moldau-broker/moldau/compat/scenario"
)

// passwordVariable names the environment variable that holds the SASL password. The password is not a
// flag, because other users of the machine can read command lines.
const passwordVariable = "MOLDAU_PASSWORD"

// loadPasswordAndCACerts reads the SASL password from the environment and the CA certificates from
// caFile, and stores them in s.
func loadPasswordAndCACerts(s *scenario.SecurityConfig, caFile string) error {
	s.Admin.Password = os.Getenv(passwordVariable)
	if s.Admin.User != "" && s.Admin.Password == "" {
		return fmt.Errorf("--user %s: put the password into the environment variable %s", s.Admin.User, passwordVariable)
	}
	if caFile == "" {
		return nil
	}
	certificates, err := textfile.Read(caFile)
	if err != nil {
		return fmt.Errorf("--ca-file: %w", err)
	}
	s.TLS = &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}
	if !s.TLS.RootCAs.AppendCertsFromPEM(certificates) {
		return fmt.Errorf("--ca-file %s: want a file with certificates in PEM format", caFile)
	}
	return nil
}
