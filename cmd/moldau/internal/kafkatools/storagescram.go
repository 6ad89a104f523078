package kafkatools

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/protocol/metadata"
	"github.com/moldau-broker/moldau/protocol/scram"
)

// parseSCRAMArgument parses a value of --add-scram, such as
// SCRAM-SHA-256=[name=alice,password=secret]. Its error messages never include the value, because any
// part of the value could be a password. Kafka's error messages do include it.
func parseSCRAMArgument(arg string) (*metadata.UserScramCredentialRecord, error) {
	name, list, hasList := strings.Cut(strings.TrimSpace(arg), "=")
	mechanism, known := scram.ParseMechanism(name)
	switch {
	case !hasList:
		return nil, newIllegalArgumentException("Failed to find equals sign in SCRAM argument")
	case !known:
		return nil, newIllegalArgumentException("The add-scram mechanism is not supported. Use SCRAM-SHA-256 or SCRAM-SHA-512.")
	case !strings.HasPrefix(list, "["):
		return nil, newIllegalArgumentException("Expected configuration string to start with [")
	case !strings.HasSuffix(list, "]"):
		return nil, newIllegalArgumentException("Expected configuration string to end with ]")
	}
	keys, fields := []string{"name", "password", "iterations", "salt", "saltedpassword"}, properties{}
	for i, item := range strings.Split(strings.TrimRight(list[1:len(list)-1], ","), ",") {
		key, value, ok := strings.Cut(item, "=")
		if !ok || !slices.Contains(keys, key) {
			return nil, fmt.Errorf("SCRAM component %d must be KEY=VALUE with one of the keys %s", i+1, strings.Join(keys, ", "))
		}
		if len(value) >= 2 && value[0] == '"' && value[len(value)-1] == '"' {
			value = value[1 : len(value)-1]
		}
		fields[key] = value
	}
	return newSCRAMCredential(mechanism, fields)
}

func newSCRAMCredential(m scram.Mechanism, fields properties) (*metadata.UserScramCredentialRecord, error) {
	salt, saltErr := decodeBase64(fields["salt"])
	salted, saltedErr := decodeBase64(fields["saltedpassword"])
	iterations, iterationsErr := strconv.ParseInt(cmp.Or(fields["iterations"], strconv.Itoa(scram.MinIterations)), 10, 32)
	const outOfRange = "The 'iterations' value must be %s %d for add-scram using %s"
	javaName := strings.ReplaceAll(m.String(), "-", "_")
	var problem string
	switch {
	case fields["name"] == "":
		problem = "You must supply 'name' to add-scram"
	case saltErr != nil:
		problem = "Failed to decode given salt"
	case iterationsErr != nil:
		problem = "Failed to parse iterations count"
	case iterations < scram.MinIterations:
		problem = fmt.Sprintf(outOfRange, ">=", scram.MinIterations, javaName)
	case iterations > scram.MaxIterations:
		problem = fmt.Sprintf(outOfRange, "<=", scram.MaxIterations, javaName)
	case fields["password"] != "":
		if len(salt) == 0 {
			salt = []byte(rand.Text())
		}
		return m.CredentialFromPassword(fields["name"], fields["password"], salt, int32(iterations))
	case saltedErr != nil:
		problem = "Failed to decode given saltedPassword"
	case len(salted) == 0:
		problem = "You must supply one of 'password' or 'saltedpassword' to add-scram"
	case len(salt) == 0:
		problem = "You must supply 'salt' with 'saltedpassword' to add-scram"
	default:
		return m.CredentialFromSaltedPassword(fields["name"], salted, salt, int32(iterations)), nil
	}
	return nil, newIllegalArgumentException(problem)
}
