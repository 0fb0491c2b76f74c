package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"oncelog/config"
	"oncelog/internal/prose"
	"oncelog/internal/vfs"
)

const mechanism = "SCRAM-SHA-512"

// Formats lists the clients that a Login can configure.
var Formats = []string{"java", "librdkafka", "kcat", "franz-go"}

// A Login is what a client needs to connect. User and Password are printable ASCII.
type Login struct {
	User, Password string

	address string // the bootstrap servers, with commas
	caFile  string // "" for a public authority
	ca      []byte
}

// Login returns the login of a user at this node. [Node.WithBrokers] adds other brokers.
func (n *Node) Login(user, password string) (l Login, err error) {
	l = Login{User: user, Password: password, address: n.addresses()[0]}
	l.ca, err = n.trust()
	if n.Policy.CA != "" {
		l.caFile = n.path(trustFile)
	} else if l.ca != nil {
		l.caFile = n.path(caFile)
	}
	return l, err
}

// Settings returns the login in one of the Formats. The Java format includes the authority.
func (l Login) Settings(format string) string {
	var lines []string
	switch format {
	case "java":
		lines = l.java()
	case "librdkafka":
		lines = l.librdkafka()
	case "kcat":
		// Other users of the machine could read a password among the arguments.
		lines = slices.Concat([]string{"kcat -F /dev/fd/3 -L 3<<'END'"}, l.librdkafka(),
			[]string{"END"})
	case "franz-go":
		lines = l.franz()
	}
	return strings.Join(lines, "\n") + "\n"
}

func (l Login) java() []string {
	lines := []string{
		"bootstrap.servers=" + l.address, "security.protocol=" + saslSSL,
		"sasl.mechanism=" + mechanism,
		"sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required " +
			config.EscapeProperty(fmt.Sprintf("username=%q password=%q;", l.User, l.Password)),
	}
	if l.caFile == "" {
		return lines
	}
	return append(lines, "ssl.truststore.type=PEM", l.javaTrust())
}

// JavaTrustFile has the setting with the generated authorities. In a file of properties, the last
// line of a setting counts.
const JavaTrustFile = "ca.properties"

func (l Login) javaTrust() string {
	if l.ca == nil {
		return config.EscapeProperty("ssl.truststore.location=" + l.caFile)
	}
	return config.EscapeProperty("ssl.truststore.certificates=" + strings.TrimSpace(string(l.ca)))
}

func (l Login) librdkafka() []string {
	lines := []string{
		"bootstrap.servers=" + l.address, "security.protocol=" + saslSSL,
		"sasl.mechanism=" + mechanism, "sasl.username=" + l.User, "sasl.password=" + l.Password,
	}
	if l.caFile != "" {
		lines = append(lines, "ssl.ca.location="+l.caFile)
	}
	return lines
}

func (l Login) franz() []string {
	lines := []string{"// kgo and scram are github.com/twmb/franz-go/pkg/{kgo,sasl/scram}."}
	dial := "kgo.DialTLS()"
	if l.caFile != "" {
		dial = "kgo.DialTLSConfig(&tls.Config{RootCAs: roots})"
		lines = append(lines, "ca, err := os.ReadFile("+strconv.Quote(l.caFile)+")",
			"if err != nil {\n\tlog.Fatal(err)\n}",
			"roots := x509.NewCertPool()", "roots.AppendCertsFromPEM(ca)")
	}
	seeds := strings.ReplaceAll(strconv.Quote(l.address), ",", `", "`)
	return append(lines,
		"client, err := kgo.NewClient(kgo.SeedBrokers("+seeds+"),",
		"\t"+dial+",",
		fmt.Sprintf("\tkgo.SASL(scram.Auth{User: %q, Pass: %q}.AsSha512Mechanism()))",
			l.User, l.Password))
}

// Overview returns the login in all formats.
func (l Login) Overview() string {
	l.ca = nil // the file's name is shorter
	var b strings.Builder
	for i, title := range []string{
		"Java", "librdkafka (C, Python, .NET, Node)", "kcat", "franz-go",
	} {
		fmt.Fprintf(&b, "\n# %s\n%s", title, l.Settings(Formats[i]))
	}
	return b.String()
}

// PrepareDir creates a directory for WriteFiles. It fails if they could not be written, or would
// replace a file with other settings, such as server.properties for the user "server".
func (l Login) PrepareDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	own := regexp.MustCompile(`^(bootstrap\.servers|security\.protocol|ssl\.(ca|truststore)\.\w+|` +
		`sasl\.(mechanism|jaas\.config|username|password))=`)
	for _, suffix := range []string{".properties", ".conf"} {
		name := filepath.Join(dir, l.User+suffix)
		old, err := os.ReadFile(name)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		for line := range strings.Lines(strings.ReplaceAll(string(old), "\\\n  ", "")) {
			if !own.MatchString(line) && strings.TrimSpace(line) != "" {
				return fmt.Errorf("%s has other content: move it, or choose another --out", name)
			}
		}
	}
	trial, err := os.CreateTemp(dir, l.User)
	if err != nil {
		return err
	}
	return errors.Join(trial.Close(), os.Remove(trial.Name()))
}

// WriteFiles writes USER.properties, USER.conf and USER-ca.pem to a prepared directory.
func (l Login) WriteFiles(dir string) error {
	base, err := filepath.Abs(filepath.Join(dir, l.User))
	if err == nil && l.caFile != "" {
		l.caFile = base + "-" + caFile
		err = vfs.WriteFileShared(vfs.OS, l.caFile, l.ca, public)
	}
	if err != nil {
		return err
	}
	write := func(suffix, format string) error {
		return vfs.WriteFileShared(vfs.OS, base+suffix, []byte(l.Settings(format)), secret)
	}
	return errors.Join(write(".properties", "java"), write(".conf", "librdkafka"))
}

// writeClientFiles gives the admin's files the login of this node's commands, unless the node has
// the admin's current password.
func (n *Node) writeClientFiles() error {
	l, err := n.Login(Admin, "")
	if err == nil && n.Policy.CA != "" {
		err = n.write(trustFile, l.ca, public)
	}
	if err == nil && n.Policy.Cert == "" {
		err = n.write(JavaTrustFile, []byte("\n"+l.javaTrust()+"\n"), public)
	}
	if err != nil {
		return err
	}
	user, password := n.commandLogin()
	switch {
	case user != "" && (!n.exists(passwordFile) || n.live != nil && n.live.outdated):
		l.User = user
		l.Password = password
	case !n.exists(passwordFile): // The operator may keep it elsewhere.
		return nil
	default:
		l.Password, err = n.password(passwordFile)
	}
	if err != nil {
		return err
	}
	return errors.Join(n.write(Admin+".properties", []byte(l.Settings("java")), secret),
		n.write(Admin+".conf", []byte(l.Settings("librdkafka")), secret))
}

// AdminProperties returns the path of the admin's client properties.
func (n *Node) AdminProperties() string { return n.path(Admin + ".properties") }

// ShellQuote returns s as one word of a shell command.
func ShellQuote(s string) string { return prose.Word(s) }
