package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"oncelog/internal/prose"
	"oncelog/survey"
	"oncelog/tools"
)

// probeTimeout limits the trial of a new profile.
const probeTimeout = 5 * time.Second

func profileAddCommand() command {
	return command{
		name:    "profile add",
		usage:   "NAME [FILE|-] [flags]",
		summary: "remember the address of a cluster, and how to log in",
		details: `FILE holds client properties for Java or librdkafka. The profile copies their
address, TLS and SASL settings; key and trust stores stay where they are. The
first profile is put in use at once. Profiles are private files in
~/.config/oncelog/profiles, or in ONCELOG_PROFILE_DIR.

A command connects to the first of:
    1. --bootstrap-server, --command-config, --profile, or a node's settings
    2. the address in ONCELOG_BOOTSTRAP_SERVER
    3. the node that variables such as ONCELOG_CONFIG describe
    4. the profile in ONCELOG_PROFILE, or else the one in use
    5. the broker on this machine, which is also the profile "local"

Examples:
    oncelog profile add dev -b localhost:19092
    oncelog profile add prod client.properties --use
    oncelog profile add prod -b kafka-1:9092 --user alice --ca ca.pem
    oncelog user add alice --format java | oncelog profile add alice -`,
		setup: setupProfileAdd,
	}
}

type profileFlags struct {
	server, file, user, mechanism, ca string
	tls, use, replace                 bool
}

func setupProfileAdd(p *process, fs *flag.FlagSet) func([]string) int {
	var f profileFlags
	fs.StringVar(&f.server, "bootstrap-server", "", "the brokers, as `HOST:PORT`, comma-separated")
	alias(fs, "b", "bootstrap-server")
	fs.StringVar(&f.file, "command-config", "", "the same as `FILE`")
	fs.StringVar(&f.user, "user", "",
		"log in as `NAME`, over TLS; the password is read from standard input")
	fs.StringVar(&f.mechanism, "mechanism", "",
		"the SASL mechanism `NAME`: SCRAM-SHA-512 (the default), SCRAM-SHA-256 or PLAIN")
	pathFlag(fs, &f.ca, "ca", "use TLS, and trust the authority in this PEM `FILE`")
	fs.BoolVar(&f.tls, "tls", false, "use TLS; --tls=false turns it off for --user")
	fs.BoolVar(&f.use, "use", false, "put the profile in use")
	fs.BoolVar(&f.replace, "replace", false, "replace a profile of that name")
	return func(args []string) int {
		if len(args) == 2 && f.file == "" {
			f.file = args[1]
			args = args[:1]
		}
		switch {
		case len(args) != 1 || f.file+f.server == "":
			return p.usageError("expected a name, and -b HOST:PORT or a file of client properties")
		case !profileName.MatchString(args[0]):
			return p.usageError("%.100q: a name has up to 100 letters, digits and . _ - + @",
				args[0])
		case args[0] == localProfile:
			return p.usageError("the name local stands for the broker on this machine")
		case f.file == "-" && f.user != "":
			return p.usageError("standard input cannot hold both the properties and the password")
		case f.ca != "" && given(fs, "tls") && !f.tls:
			return p.usageError("--ca needs TLS")
		}
		values, err := f.properties(p, fs, args[0])
		if err == nil {
			err = p.addProfile(args[0], values, f.use)
		}
		return p.exit(err)
	}
}

// properties returns the client properties of a new profile. The flags override the file.
func (f *profileFlags) properties(
	p *process, fs *flag.FlagSet, name string,
) (map[string]string, error) {
	if p.profiles().check(name) == nil && !f.replace {
		return nil, fmt.Errorf("the profile %s exists: add --replace", name)
	}
	values, omitted, err := importProfile(cmp.Or(f.file, os.DevNull))
	if err != nil {
		return nil, err
	}
	values[bootstrapKey] = cmp.Or(f.server, values[bootstrapKey])
	if values[bootstrapKey] == "" {
		return nil, fmt.Errorf("%s has no %s: add -b HOST:PORT", f.file, bootstrapKey)
	}
	if omitted != nil {
		fmt.Fprintf(p.stderr, "Left out, because they are not about the connection: %s.\n",
			prose.Abridge(omitted))
	}
	old := strings.ToUpper(strings.TrimSpace(values["security.protocol"]))
	sasl := strings.HasPrefix(old, "SASL")
	tls := strings.HasSuffix(old, "SSL") || f.ca != ""
	if f.user != "" {
		delete(values, "sasl.jaas.config")
		values["sasl.password"], err = p.readPassword()
		if err != nil {
			return nil, err
		}
		if values["sasl.password"] == "" {
			return nil, errors.New("--user needs a password on standard input")
		}
		values["sasl.username"] = f.user
		sasl = true
		tls = tls || old != "SASL_PLAINTEXT"
		values["sasl.mechanism"] = cmp.Or(values["sasl.mechanism"], values["sasl.mechanisms"],
			"SCRAM-SHA-512")
	}
	if f.mechanism != "" && !sasl {
		return nil, errors.New("--mechanism needs --user")
	}
	if f.mechanism != "" {
		values["sasl.mechanism"] = strings.ToUpper(f.mechanism)
	}
	if f.ca != "" {
		maps.DeleteFunc(values, func(key, _ string) bool {
			return strings.HasPrefix(key, "ssl.truststore.") || strings.HasPrefix(key, "ssl.ca.")
		})
		values["ssl.truststore.type"] = "PEM"
		values["ssl.truststore.location"] = f.ca
	}
	if given(fs, "tls") {
		tls = f.tls
	} else if f.user+f.ca == "" {
		return values, nil
	}
	values["security.protocol"] = map[bool]string{true: "SASL_"}[sasl] +
		map[bool]string{true: "SSL", false: "PLAINTEXT"}[tls]
	return values, nil
}

// addProfile saves a valid profile even if its cluster does not respond, which may be temporary.
func (p *process) addProfile(name string, values map[string]string, use bool) error {
	once := maps.Clone(values)
	once["default.api.timeout.ms"] = "0"
	admin, err := tools.NewAdmin(once)
	if err != nil {
		return err
	}
	defer admin.Close()
	dir := p.profiles()
	current, _ := dir.current()
	use = use || dir.names() == nil || current == name
	err = dir.save(name, values)
	if err == nil && use {
		err = dir.use(name)
	}
	if err != nil {
		return err
	}
	printLine(p.stdout, "Added the profile %s for %s.", name, values[bootstrapKey])
	if use {
		p.printInUse(name)
	} else {
		printLine(p.stdout, "To put it in use: oncelog profile use %s", name)
	}
	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	if _, err := survey.Metadata(ctx, admin.Cluster(), []string{}); err != nil {
		printLine(p.stderr, "Warning: it does not work at the moment: %v", err)
	}
	return nil
}

func (p *process) printInUse(name string) {
	if name == localProfile {
		printLine(p.stdout, "Commands now use the broker on this machine.")
	} else {
		printLine(p.stdout, "Commands now use the profile %s.", name)
	}
	p.noteOverride()
}

// noteOverride warns if the environment takes precedence over the profile in use.
func (p *process) noteOverride() {
	for _, variable := range []string{serverVariable, profileVariable} {
		if value := p.getenv(variable); value != "" {
			printLine(p.stderr, "Note: %s=%s overrides the profile in use.", variable, value)
			return
		}
	}
	if p.environmentNamesNode() {
		printLine(p.stderr, "Note: a node's settings in the environment override profiles.")
	}
}

func profileUseCommand() command {
	return command{
		name:    "profile use",
		usage:   "NAME",
		summary: "choose the profile that commands use",
		details: `The name "local" returns to the broker on this machine. For one command, pass
--profile NAME; for one shell, set ONCELOG_PROFILE.`,
		setup: func(p *process, _ *flag.FlagSet) func([]string) int {
			return func(args []string) int {
				if len(args) != 1 {
					return p.usageError("expected the name of one profile")
				}
				if err := p.profiles().check(args[0]); err != nil {
					return p.exit(err)
				}
				if err := p.profiles().use(args[0]); err != nil {
					return p.exit(err)
				}
				p.printInUse(args[0])
				return 0
			}
		},
	}
}

func profileRemoveCommand() command {
	return command{
		name:    "profile remove",
		usage:   "NAME [flags]",
		summary: "forget a profile",
		details: "If it is in use, commands return to the broker on this machine.",
		setup: func(p *process, fs *flag.FlagSet) func([]string) int {
			yes := yesFlag(fs)
			return func(args []string) int {
				if len(args) != 1 || args[0] == localProfile {
					return p.usageError("expected the name of one profile other than local")
				}
				return p.exit(p.removeProfile(args[0], *yes))
			}
		},
	}
}

func (p *process) removeProfile(name string, yes bool) error {
	dir := p.profiles()
	err := dir.check(name)
	if err == nil && !yes {
		err = p.confirm("Forget the profile %s, with any password in it?", name)
	}
	if err != nil {
		return err
	}
	if err := os.Remove(dir.path(name)); err != nil {
		return err
	}
	printLine(p.stdout, "Removed the profile %s.", name)
	if current, _ := dir.current(); current == name {
		err = dir.use(localProfile)
		if err == nil {
			p.printInUse(localProfile)
		}
	}
	return err
}

// A profileSummary is what may be shown of a profile. It has no secret.
type profileSummary struct {
	Name      string `json:"name"`
	InUse     bool   `json:"inUse"`
	Servers   string `json:"bootstrapServers,omitempty"`
	Protocol  string `json:"securityProtocol,omitempty"`
	Mechanism string `json:"saslMechanism,omitempty"`
	User      string `json:"user,omitempty"`
	File      string `json:"file,omitempty"`
	Error     string `json:"error,omitempty"`
}

// jaasOption matches an option of a login module. Matching each in turn keeps a password that
// looks like an option from being taken for one.
var jaasOption = regexp.MustCompile(`(\w+)\s*=\s*("(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|[^\s;]+)`)

func summarizeProfile(dir profileDir, name string) profileSummary {
	values, err := dir.read(name)
	if err != nil {
		return profileSummary{Name: name, File: dir.path(name), Error: err.Error()}
	}
	s := profileSummary{
		Name: name, File: dir.path(name), Servers: values[bootstrapKey],
		Protocol: strings.ToUpper(cmp.Or(values["security.protocol"], "PLAINTEXT")),
	}
	if strings.HasPrefix(s.Protocol, "SASL") {
		s.Mechanism = cmp.Or(values["sasl.mechanism"], values["sasl.mechanisms"])
		s.User = values["sasl.username"]
		for _, m := range jaasOption.FindAllStringSubmatch(values["sasl.jaas.config"], -1) {
			if m[1] == "username" {
				s.User = strings.Trim(m[2], `"'`)
			}
		}
	}
	return s
}

func profileListCommand() command {
	return command{
		name:    "profile list",
		summary: "list the profiles, without their secrets",
		details: "A star marks the profile in use.",
		setup: func(p *process, fs *flag.FlagSet) func([]string) int {
			asJSON := jsonFlag(fs)
			return func([]string) int { return p.exit(p.listProfiles(*asJSON)) }
		},
	}
}

func (p *process) listProfiles(asJSON bool) error {
	dir := p.profiles()
	current, err := dir.current()
	if err != nil {
		return err
	}
	all := []profileSummary{{Name: localProfile}}
	for _, name := range dir.names() {
		all = append(all, summarizeProfile(dir, name))
	}
	i := slices.IndexFunc(all, func(s profileSummary) bool { return s.Name == current })
	if i >= 0 {
		all[i].InUse = true
	} else {
		printLine(p.stderr, "Warning: the profile in use, %.100q, is missing.", current)
	}
	defer p.noteOverride()
	return p.show(asJSON, map[string]any{"profiles": all}, func(w io.Writer) {
		printRow(w, "  NAME", "BROKERS", "PROTOCOL", "MECHANISM", "USER")
		for _, s := range all {
			printRow(w, map[bool]string{true: "* ", false: "  "}[s.InUse]+s.Name,
				cmp.Or(s.Servers, s.Error, "(this machine)"), s.Protocol, s.Mechanism, s.User)
		}
	})
}
