package tools

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"net"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
	"oncelog/internal/kclient"
	"oncelog/protocol"
	"oncelog/survey"
)

type controllerListener = kmsg.DescribeQuorumResponseNodeListener

func addController(ctx context.Context, c *command) error {
	if err := c.allowOnly("add-controller", "dry-run"); err != nil {
		return err
	}
	if !c.has("command-config") {
		return failf("You must supply the configuration file of the controller you are adding " +
			"when using add-controller.")
	}
	p := c.properties("command-config", "")
	if errors.Is(p.Err, fs.ErrNotExist) {
		return failf("Properties file %s does not exist.", c.value("command-config"))
	}
	m, err := controllerOf(p.Values)
	p.OfNode = true
	if err := cmp.Or(p.Err, err,
		c.connectWith(p, "adminclient-1", kclient.ChangeTimeout)); err != nil {
		return err
	}
	verb := "DRY RUN of adding"
	if !c.has("dry-run") {
		if err := survey.RequestAddVoter(ctx, c, m); err != nil {
			return kclient.PlainError(err)
		}
		verb = "Added"
	}
	c.printf("%s controller %d with directory id %s and endpoints: %s\n", verb, m.ID,
		protocol.UUID(m.Directory), strings.Join(mapSlice(m.Listeners, listenerURL), ", "))
	return nil
}

func listenerURL(l controllerListener) string {
	return l.Name + "://" + kclient.HostPort(l.Host, int32(l.Port))
}

func notControllerFile(problem string) error {
	return failf("%s. Is this a valid controller configuration file?", problem)
}

// controllerOf returns the node that settings and the metadata directory in them describe.
func controllerOf(settings map[string]string) (m survey.QuorumMember, err error) {
	text := strings.TrimSpace(settings["node.id"])
	id, err := strconv.ParseInt(text, 10, 32)
	first, _, _ := strings.Cut(cmp.Or(settings["log.dirs"], settings["log.dir"]), ",")
	dir := strings.TrimSpace(cmp.Or(settings["metadata.log.dir"], first))
	switch {
	case text == "":
		return m, notControllerFile("node.id not found in configuration file")
	case err != nil:
		return m, notControllerFile("node.id is not a number in configuration file")
	case id < 0:
		return m, notControllerFile("node.id was negative in configuration file")
	case !strings.Contains(settings["process.roles"], "controller"):
		return m, notControllerFile(
			"process.roles did not contain 'controller' in configuration file")
	case dir == "":
		return m, notControllerFile("Neither metadata.log.dir nor log.dirs were found")
	}
	meta, err := config.ReadClientFile(filepath.Join(dir, "meta.properties"))
	if err != nil {
		return m, failf("Unable to read meta.properties from %s: %v", dir, err)
	}
	m.Directory, err = protocol.ParseUUID(meta["directory.id"])
	if err != nil {
		return m, failf("No directory id found in %s", dir)
	}
	m.ID = int32(id)
	m.Listeners, err = controllerListeners(settings)
	return m, err
}

// controllerListeners prefers the advertised address of each controller listener.
func controllerListeners(settings map[string]string) (all []controllerListener, _ error) {
	addresses := map[string]string{}
	for entry := range strings.SplitSeq(
		settings["listeners"]+","+settings["advertised.listeners"], ",") {
		name, address, _ := strings.Cut(strings.TrimSpace(entry), "://")
		addresses[strings.ToUpper(name)] = address
	}
	names := strings.ToUpper(settings["controller.listener.names"])
	for name := range strings.FieldsSeq(strings.ReplaceAll(names, ",", " ")) {
		host, text, _ := net.SplitHostPort(addresses[name])
		port, err := strconv.ParseUint(text, 10, 16)
		if err != nil {
			return nil,
				failf("Cannot find information about controller listener name: %s", name)
		}
		all = append(all,
			controllerListener{Name: name, Host: cmp.Or(host, "localhost"), Port: uint16(port)})
	}
	if all == nil {
		return nil, notControllerFile("controller.listener.names was not found")
	}
	return all, nil
}

func removeController(ctx context.Context, c *command) error {
	const required = "controller-id controller-directory-id"
	err := cmp.Or(c.require(required),
		c.allowOnly("remove-controller", required+" dry-run unregister"))
	id := int32(c.number("controller-id", 0))
	directory, parseErr := protocol.ParseUUID(c.value("controller-directory-id"))
	switch {
	case err != nil:
		return err
	case id < 0:
		return failf("Invalid negative --controller-id: %d", id)
	case parseErr != nil:
		return failf("Failed to parse --controller-directory-id: %v", parseErr)
	}
	p := c.properties("command-config", "")
	p.OfNode = p.Values["node.id"] != ""
	if err := c.connectWith(p, "adminclient-1", kclient.ChangeTimeout); err != nil {
		return err
	}
	unfinished := func(step string, err error) error {
		if !c.has("unregister") || ctx.Err() != nil {
			return kclient.PlainError(err)
		}
		return failf("Failed to %s %d: %s. To unregister the controller from the cluster, run "+
			"`kafka-cluster.sh unregister-controller --id %[2]d`.",
			step, id, strings.TrimSuffix(kclient.PlainError(err).Error(), "."))
	}
	removed := "Removed"
	unregistered := "Unregistered"
	if c.has("dry-run") {
		removed = "DRY RUN of removing"
		unregistered = "DRY RUN of unregistering"
	} else if err := survey.RequestRemoveVoter(ctx, c,
		survey.QuorumMember{ID: id, Directory: directory}); err != nil {
		return unfinished("remove KRaft voter", err)
	}
	c.printf("%s KRaft controller %d with directory id %s\n", removed, id, directory)
	if !c.has("unregister") {
		return nil
	}
	if !c.has("dry-run") {
		if err := requestUnregistration(ctx, c.Client, id); err != nil {
			return unfinished("unregister controller", err)
		}
	}
	c.printf("%s KRaft controller %d\n", unregistered, id)
	return nil
}

// requestUnregistration retries while the active controller changes.
func requestUnregistration(ctx context.Context, c *kclient.Client, id int32) error {
	return c.Retry(ctx,
		func() error { return kclient.PlainError(survey.UnregisterController(ctx, c, id)) })
}
