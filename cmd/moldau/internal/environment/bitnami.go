package environment

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/internal/auth/jaas"
	"github.com/moldau-broker/moldau/protocol/config"
)

// bitnamiSecurityVariables configure users and certificates in Bitnami's image.
var bitnamiSecurityVariables = []string{
	"KAFKA_CLIENT_USERS", "KAFKA_CLIENT_PASSWORDS", "KAFKA_INTER_BROKER_USER", "KAFKA_INTER_BROKER_PASSWORD",
	"KAFKA_CONTROLLER_USER", "KAFKA_CONTROLLER_PASSWORD", "KAFKA_CERTIFICATE_PASSWORD", "KAFKA_TLS_TYPE", "KAFKA_TLS_CLIENT_AUTH",
}

// isBitnamiSecurityVariable reports whether a variable configures users or certificates in Bitnami's
// image. This includes variables for one listener, such as KAFKA_TLS_NAME_CLIENT_AUTH.
func isBitnamiSecurityVariable(name string) bool {
	return slices.Contains(bitnamiSecurityVariables, name) ||
		strings.HasPrefix(name, "KAFKA_TLS_") && (strings.HasSuffix(name, "_CLIENT_AUTH") || strings.HasSuffix(name, "_FILE"))
}

// convertBitnamiVariables converts the Bitnami Docker image's environment variables for users and
// certificates to broker settings. It returns an error if such a variable would be ignored, so that
// the user does not wrongly believe that the broker is secured.
func (c securityEnvConverter) convertBitnamiVariables() error {
	names := slices.Sorted(maps.Keys(c.env))
	hasVariables := slices.ContainsFunc(names, func(name string) bool {
		return strings.HasPrefix(name, bitnamiPrefix) || isBitnamiSecurityVariable(name)
	})
	if (hasVariables || c.src.FileAlone) && len(saslListeners(c.settings)) > 0 {
		c.setUnlessConfiguredByEnv(config.JAASFile, c.findBitnamiConfigFile("kafka_jaas.conf"))
	}
	if hasVariables && !c.src.FileAlone {
		if err := cmp.Or(c.convertBitnamiTLS(), c.convertBitnamiUsers()); err != nil {
			return err
		}
	}
	if c.src.FileAlone && strings.EqualFold(c.env[bootstrapUsersVariable], "true") {
		if err := c.convertBootstrapUsers(); err != nil {
			return err
		}
	}
	for _, name := range names {
		switch {
		case !isBitnamiSecurityVariable(name) || c.env[name] == "" || c.used[name]:
		case c.src.FileAlone:
			return fmt.Errorf("%s has no effect, because %s disables the variables; remove one of the two", name, c.src.FilePath)
		case strings.HasPrefix(name, "KAFKA_TLS_") || name == "KAFKA_CERTIFICATE_PASSWORD":
			return fmt.Errorf("%s has no effect: it is unknown, its listener does not use TLS, or /bitnami/kafka/config/certs "+
				"has no kafka.keystore.jks (or .pem, with KAFKA_TLS_TYPE=PEM); correct this or remove the variable", name)
		default:
			return fmt.Errorf("%s has no effect, because its listener does not use SASL; "+
				"change KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP or remove the variable", name)
		}
	}
	return nil
}

// getEnvAndMarkUsed returns the value of an environment variable, and marks the variable as used.
func (c securityEnvConverter) getEnvAndMarkUsed(name string) string {
	c.used[name] = true
	return c.env[name]
}

// findBitnamiConfigFile returns the path of a file in Bitnami's config directories, or "" if there is none.
func (c securityEnvConverter) findBitnamiConfigFile(name string) string {
	for _, dir := range []string{"/bitnami/kafka/config/", "/opt/bitnami/kafka/config/"} {
		if _, err := c.src.ReadFile(dir + name); !errors.Is(err, fs.ErrNotExist) {
			return dir + name
		}
	}
	return ""
}

func (c securityEnvConverter) convertBitnamiTLS() error {
	listeners := listenerNamesForProtocols(c.settings, "SSL", "SASL_SSL")
	if len(listeners) == 0 {
		return nil
	}
	format := strings.ToLower(cmp.Or(c.env["KAFKA_TLS_TYPE"], "JKS"))
	keystore := c.findBitnamiConfigFile("certs/kafka.keystore." + format)
	if keystore == "" {
		return nil
	}
	c.used["KAFKA_TLS_TYPE"] = true
	c.setUnlessConfiguredByEnv("ssl.client.auth", cmp.Or(c.getEnvAndMarkUsed("KAFKA_TLS_CLIENT_AUTH"), "required"))
	for _, l := range listeners {
		c.setUnlessConfiguredByEnv(listenerSettingPrefix(l)+"ssl.client.auth", c.getEnvAndMarkUsed("KAFKA_TLS_"+l+"_CLIENT_AUTH"))
	}
	c.setUnlessConfiguredByEnv("ssl.truststore.location", cmp.Or(c.getEnvAndMarkUsed("KAFKA_TLS_TRUSTSTORE_FILE"), c.findBitnamiConfigFile("certs/kafka.truststore."+format)))
	password := c.getEnvAndMarkUsed("KAFKA_CERTIFICATE_PASSWORD")
	c.setUnlessConfiguredByEnv("ssl.key.password", password)
	if format != "pem" {
		c.setUnlessConfiguredByEnv("ssl.keystore.location", keystore)
		c.setUnlessConfiguredByEnv("ssl.keystore.password", password)
		c.setUnlessConfiguredByEnv("ssl.truststore.password", password)
		return nil
	}
	// Put the file contents into the settings, because Kafka's settings cannot name separate files
	// for the key and the certificate.
	chain, chainErr := c.src.ReadFile(keystore)
	key, keyErr := c.src.ReadFile(strings.TrimSuffix(keystore, ".pem") + ".key")
	if err := cmp.Or(chainErr, keyErr); err != nil {
		return fmt.Errorf("KAFKA_TLS_TYPE=PEM needs a certificate and its key: %w", err)
	}
	c.setUnlessConfiguredByEnv("ssl.keystore.certificate.chain", string(chain))
	c.setUnlessConfiguredByEnv("ssl.keystore.key", string(key))
	return nil
}

type userCredentials struct{ name, password string }

// convertBitnamiUsers converts the user variables of Bitnami's container image into JAAS login
// modules for each SASL listener and into the initial SCRAM users.
func (c securityEnvConverter) convertBitnamiUsers() error {
	listeners, controllerNames := saslListeners(c.settings), controllerListenerNames(c.settings)
	isController := func(l string) bool { return slices.Contains(controllerNames, l) }
	clientListeners := slices.DeleteFunc(slices.Clone(listeners), isController)
	interBroker := strings.ToUpper(cmp.Or(c.settings["inter.broker.listener.name"], c.settings["security.inter.broker.protocol"], "INTERNAL"))
	// A controller-only node has no client listeners. It must still create the client users, because
	// they log in on the brokers' listeners.
	onlyController := strings.TrimSpace(c.settings["process.roles"]) == "controller"

	clients, clientErr := c.readUsers("KAFKA_CLIENT_USERS", onlyController || len(clientListeners) > 0)
	brokers, brokerErr := c.readUsers("KAFKA_INTER_BROKER_USER", onlyController || slices.Contains(listeners, interBroker))
	controllers, controllerErr := c.readUsers("KAFKA_CONTROLLER_USER", slices.ContainsFunc(listeners, isController))
	if err := cmp.Or(clientErr, brokerErr, controllerErr); err != nil {
		return err
	}
	// If brokers or controllers log in with PLAIN, their accounts are only in the login module of their
	// listener. As users of the metadata log, they would be valid on the other listeners too.
	controllerMechanism := c.settings["sasl.mechanism.controller.protocol"]
	plainControllers, plainBrokers := controllerMechanism == "PLAIN", c.settings["sasl.mechanism.inter.broker.protocol"] == "PLAIN"
	for _, l := range listeners {
		switch {
		case isController(l):
			c.setUnlessConfiguredByEnv(listenerSettingPrefix(l)+"sasl.enabled.mechanisms", controllerMechanism)
			c.setJAASLoginModules(l, controllers, plainControllers, !plainControllers && len(controllers) > 0)
		case l == interBroker:
			c.setJAASLoginModules(l, brokers, plainBrokers, len(clients) > 0 || !plainBrokers && len(brokers) > 0)
		default:
			c.setJAASLoginModules(l, nil, false, len(clients) > 0)
		}
	}
	if plainBrokers {
		brokers = nil
	}
	if plainControllers {
		controllers = nil
	}
	return c.setInitialUsersConfig(slices.Concat(clients, brokers, controllers))
}

// bootstrapUsersVariable is set by Bitnami's chart. Beside a settings file, the variables for users then still count.
const bootstrapUsersVariable = "KAFKA_KRAFT_BOOTSTRAP_SCRAM_USERS"

// convertBootstrapUsers gives a new cluster its SCRAM users. The login modules are in the settings file. A node that logs
// in with PLAIN gets no SCRAM user, because that user would be valid on the other listeners too.
func (c securityEnvConverter) convertBootstrapUsers() error {
	users, clientErr := c.readUsers("KAFKA_CLIENT_USERS", true)
	brokers, brokerErr := c.readUsers("KAFKA_INTER_BROKER_USER", true)
	controllers, controllerErr := c.readUsers("KAFKA_CONTROLLER_USER", true)
	if err := cmp.Or(clientErr, brokerErr, controllerErr); err != nil {
		return err
	}
	if strings.HasPrefix(c.settings["sasl.mechanism.inter.broker.protocol"], "SCRAM") {
		users = append(users, brokers...)
	}
	if strings.HasPrefix(c.settings["sasl.mechanism.controller.protocol"], "SCRAM") {
		users = append(users, controllers...)
	}
	return c.setInitialUsersConfig(users)
}

// readUsers returns the users that an environment variable lists, with their passwords. If needed is
// false, it reads no variable and returns nil. Bitnami's container image has a default user and
// password, but this function does not.
func (c securityEnvConverter) readUsers(variable string, needed bool) ([]userCredentials, error) {
	if !needed {
		return nil, nil
	}
	isSeparator := func(r rune) bool {
		return strings.HasSuffix(variable, "_USERS") && strings.ContainsRune(",; \t\r\n", r)
	}
	passwordVariable := strings.Replace(variable, "_USER", "_PASSWORD", 1)
	names := strings.FieldsFunc(c.getEnvAndMarkUsed(variable), isSeparator)
	passwords := strings.FieldsFunc(c.getEnvAndMarkUsed(passwordVariable), isSeparator)
	if len(names) != len(passwords) {
		return nil, fmt.Errorf("%s and %s have %d and %d entries; give each user one password", variable, passwordVariable, len(names), len(passwords))
	}
	users := make([]userCredentials, len(names))
	for i, name := range names {
		users[i] = userCredentials{name, passwords[i]}
	}
	return users, nil
}

// setJAASLoginModules sets the JAAS login modules of a listener. It does nothing if a JAAS file is
// mounted. If own is not empty, this node logs in to other nodes as the user own[0]. PLAIN accepts that
// user if staticOwn is true, and the users of the metadata log if storedUsers is true. The module never
// lists a client, because the client could then still log in after it was deleted.
func (c securityEnvConverter) setJAASLoginModules(listener string, own []userCredentials, staticOwn, storedUsers bool) {
	if len(own) == 0 && !storedUsers || c.findBitnamiConfigFile("kafka_jaas.conf") != "" {
		return
	}
	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`).Replace
	options := " required"
	if len(own) > 0 {
		options += ` username="` + escape(own[0].name) + `" password="` + escape(own[0].password) + `"`
		c.setUnlessConfiguredByEnv(listenerSettingPrefix(listener)+"scram-sha-256.sasl.jaas.config", jaas.SCRAMModule+options+";")
		c.setUnlessConfiguredByEnv(listenerSettingPrefix(listener)+"scram-sha-512.sasl.jaas.config", jaas.SCRAMModule+options+";")
	}
	if len(own) > 0 && staticOwn {
		options += ` "user_` + escape(own[0].name) + `"="` + escape(own[0].password) + `"`
	}
	if storedUsers {
		options += " " + jaas.StoredUsersOption + `="true"`
	}
	c.setUnlessConfiguredByEnv(listenerSettingPrefix(listener)+"plain.sasl.jaas.config", jaas.PlainModule+options+";")
}

func (c securityEnvConverter) setInitialUsersConfig(users []userCredentials) error {
	if len(users) > 0 && c.named[config.FirstUsers] != "" {
		return errors.New("MOLDAU_USERS and Bitnami's variables, such as KAFKA_CLIENT_USERS, both list users; remove one of the two")
	}
	var entries []string
	for _, u := range users {
		if strings.ContainsAny(u.name, ":,") || strings.Contains(u.password, ",") {
			return errors.New("a user of KAFKA_CLIENT_USERS, KAFKA_INTER_BROKER_USER or KAFKA_CONTROLLER_USER has a colon " +
				"in its name, or a comma in its name or password; use other characters")
		}
		entries = append(entries, u.name+":"+u.password)
	}
	c.setUnlessConfiguredByEnv(config.FirstUsers, strings.Join(entries, ","))
	return nil
}
