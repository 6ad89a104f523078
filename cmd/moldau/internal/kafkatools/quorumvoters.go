package kafkatools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// addController implements kafka-metadata-quorum add-controller. The properties of the connection are also
// the settings of the new controller.
func addController(ctx context.Context, e *Env, p *parsedArgs, c connectionConfig) error {
	if !p.has("--command-config") {
		return exitWithMessage(e, "You must supply the configuration file of the controller you are adding when using add-controller.")
	}
	v, err := voterFromSettings(c.settings)
	if err != nil {
		return err
	}
	verb := "DRY RUN of adding"
	if !p.has("--dry-run") {
		cl, err := e.connect(ctx, c.forCall("addRaftVoter"))
		if err == nil {
			defer cl.Close()
			err = cl.AddVoter(ctx, v)
		}
		if err != nil {
			return wrapInExecutionException(err)
		}
		verb = "Added"
	}
	var endpoints []string
	for _, l := range v.Listeners {
		endpoints = append(endpoints, l.Name+"://"+net.JoinHostPort(l.Host, strconv.Itoa(int(l.Port))))
	}
	fmt.Fprintf(e.Out, "%s controller %d with directory id %s and endpoints: %s\n", verb, v.ID, v.DirectoryID.String(), strings.Join(endpoints, ", "))
	return nil
}

// newControllerFileError returns Kafka's error for a file that lacks a setting of a controller.
func newControllerFileError(what string) error {
	return newIllegalArgumentException(what + ". Is this a valid controller configuration file?")
}

// voterFromSettings describes the controller that has the given settings. It reads the directory id from
// the controller's disk.
func voterFromSettings(settings properties) (v client.Voter, err error) {
	text, ok := settings["node.id"]
	id, err := strconv.ParseInt(text, 10, 32)
	switch {
	case !ok:
		return v, newControllerFileError("node.id not found in configuration file")
	case err != nil:
		return v, newIllegalArgumentException(fmt.Sprintf("For input string: %q", text))
	case id < 0:
		return v, newControllerFileError("node.id was negative in configuration file")
	case !strings.Contains(settings["process.roles"], "controller"):
		return v, newControllerFileError("process.roles did not contain 'controller' in configuration file")
	}
	v.ID = int32(id)
	if v.DirectoryID, err = readMetadataDirectoryID(settings); err != nil {
		return v, err
	}
	v.Listeners, err = advertisedControllerListeners(settings)
	return v, err
}

// readMetadataDirectoryID returns the id of the directory that holds a node's metadata log.
func readMetadataDirectoryID(settings properties) (id kafkaid.ID, err error) {
	first, _, _ := strings.Cut(settings["log.dirs"], ",")
	dir := cmp.Or(settings["metadata.log.dir"], strings.TrimSpace(first), settings["log.dir"])
	if dir == "" {
		return id, newControllerFileError("Neither metadata.log.dir nor log.dirs were found")
	}
	switch meta, err := readMetaProperties(dir); {
	case err != nil || meta == nil:
		return id, newIllegalArgumentException("Unable to read meta.properties from " + dir)
	case meta["directory.id"] == "":
		return id, newIllegalArgumentException("No directory id found in " + dir)
	default:
		return parseBase64ID(meta["directory.id"])
	}
}

// advertisedControllerListeners returns the addresses at which other nodes reach a controller.
func advertisedControllerListeners(settings properties) (out []kmsg.AddRaftVoterRequestListener, err error) {
	if settings["controller.listener.names"] == "" {
		return nil, newControllerFileError("controller.listener.names was not found")
	}
	all := slices.Concat(config.SplitList(settings["advertised.listeners"]), config.SplitList(settings["listeners"]))
	for _, name := range config.SplitList(strings.ToUpper(settings["controller.listener.names"])) {
		i := slices.IndexFunc(all, func(l string) bool { return strings.HasPrefix(strings.ToUpper(l), name+"://") })
		if i < 0 {
			return nil, newIllegalArgumentException("Cannot find information about controller listener name: " + name)
		}
		_, address, _ := strings.Cut(all[i], "://")
		host, portText, splitErr := net.SplitHostPort(address)
		port, err := strconv.ParseUint(portText, 10, 16)
		if splitErr != nil || err != nil {
			return nil, newIllegalArgumentException("Unable to parse " + all[i] + " to a broker endpoint")
		}
		// The controller corrects the host localhost as soon as it is a voter.
		out = append(out, kmsg.AddRaftVoterRequestListener{Name: name, Host: cmp.Or(host, "localhost"), Port: uint16(port)})
	}
	return out, nil
}

// removeController implements kafka-metadata-quorum remove-controller.
func removeController(ctx context.Context, e *Env, p *parsedArgs, c connectionConfig) error {
	id, err := strconv.ParseInt(p.stringValue("--controller-id"), 10, 32)
	if err != nil {
		return quorumCommand.findSubcommand(p.command).exitWithUsageError(e,
			"argument --controller-id/-i: could not convert '%s' to Integer (For input string: %[1]q)", p.stringValue("--controller-id"))
	}
	if id < 0 {
		return exitWithMessage(e, "Invalid negative --controller-id: %d", id)
	}
	directory, err := parseBase64ID(p.stringValue("--controller-directory-id"))
	if err != nil {
		return exitWithMessage(e, "Failed to parse --controller-directory-id: %v", err)
	}
	if p.has("--dry-run") {
		fmt.Fprintf(e.Out, "DRY RUN of removing KRaft controller %d with directory id %s\n", id, directory.String())
		if p.has("--unregister") {
			fmt.Fprintf(e.Out, "DRY RUN of unregistering KRaft controller %d\n", id)
		}
		return nil
	}
	cl, err := e.connect(ctx, c.forCall("removeRaftVoter"))
	if err != nil {
		return wrapInExecutionException(err)
	}
	defer cl.Close()
	failWithHint := func(what string, err error) error {
		return exitWithMessage(e, "Failed to %s %d: %s. To unregister the controller from the cluster, run `kafka-cluster.sh unregister-controller --id %[2]d`.",
			what, id, toJavaException(err).message)
	}
	switch err := cl.RemoveVoter(ctx, int32(id), directory); {
	case p.has("--unregister") && (errors.Is(err, kerr.UnsupportedVersion) || errors.Is(err, kerr.VoterNotFound)):
		return failWithHint("remove KRaft voter", err)
	case err != nil:
		return wrapInExecutionException(err)
	}
	fmt.Fprintf(e.Out, "Removed KRaft controller %d with directory id %s\n", id, directory.String())
	if !p.has("--unregister") {
		return nil
	}
	if err := cl.UnregisterController(ctx, int32(id)); err != nil {
		return failWithHint("unregister controller", err)
	}
	fmt.Fprintf(e.Out, "Unregistered KRaft controller %d\n", id)
	return nil
}
