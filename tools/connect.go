package tools

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"oncelog/config"
	"oncelog/internal/kclient"
)

// connect sets up the client of an administrative tool. Connections are opened on first use.
func (c *command) connect(wait time.Duration) error {
	return c.connectWith(c.properties("command-config", ""), "adminclient-1", wait)
}

// connectWith sets up the client from p, whose other keys the caller has already read.
func (c *command) connectWith(p *kclient.Properties, clientID string, wait time.Duration) error {
	if err := c.applyProfile(p); err != nil {
		return cmp.Or(p.Err, err)
	}
	p.Values["bootstrap.servers"] = cmp.Or(c.value("bootstrap-server"),
		p.Values["bootstrap.servers"])
	c.Client = kclient.New(p, clientID, wait)
	c.OnSlow = func(err error) { c.warnf("Still trying: %v", err) }
	return c.finish(p)
}

// applyProfile adds the connection that --profile names, or the default one if nothing else names
// a broker. A file of client properties has its own login, and gets only the address.
func (c *command) applyProfile(p *kclient.Properties) error {
	inFile := p.Values["bootstrap.servers"] != ""
	switch named := c.has("profile"); {
	case named && (c.connection == nil || c.value("profile") == ""):
		return usagef("there is no profile %q", c.value("profile"))
	case named && inFile:
		return usagef("The client properties name their own brokers: leave out --profile")
	case !named && (c.connection == nil || p.Err != nil || inFile || c.has("bootstrap-server")):
		return nil
	}
	values, err := c.connection(c.value("profile"))
	hasFile := c.among("command-config admin.config")
	for key, value := range values {
		if _, set := p.Values[key]; key == "bootstrap.servers" || !set && len(hasFile) == 0 {
			p.Values[key] = value
		}
	}
	return err
}

// properties reads the file named by one option, then the key=value pairs of another.
func (c *command) properties(fileOption, pairOption string) *kclient.Properties {
	p := &kclient.Properties{Values: map[string]string{}}
	if c.has(fileOption) {
		read := config.ReadClientFile
		if slices.Contains([]string{"formatter-config", "reader-config", "add-config-file"},
			fileOption) {
			read = readLiteralFile // a separator may be a quote
		}
		values, err := read(c.value(fileOption))
		if err != nil {
			p.Err = fmt.Errorf("--%s: %w", fileOption, err)
		}
		for _, key := range []string{"group.id", "client.id"} {
			if strings.HasPrefix(values[key], `"`) || strings.HasPrefix(values[key], "'") {
				c.notef("Warning: the quotes are part of %s=%s, as in Java.", key, values[key])
			}
		}
		maps.Copy(p.Values, values)
	}
	for _, pair := range c.values(pairOption) {
		key, value, _ := strings.Cut(pair, "=")
		p.Values[key] = value
	}
	return p
}

func readLiteralFile(name string) (map[string]string, error) {
	text, err := config.ReadText(name)
	if err != nil {
		return nil, err
	}
	return config.ClientProperties(text)
}

// finish returns p's first error, and warns about unread keys. They are not an error because one
// file commonly serves several kinds of client.
func (c *command) finish(p *kclient.Properties) error {
	for _, warning := range p.Warnings {
		c.notef("Warning: %s", warning)
	}
	if p.Err == nil && len(p.Values) > 0 && !p.OfNode {
		keys := sortedKeys(p.Values)
		for i, key := range keys {
			if strings.Trim(p.Values[key], "= ") == "" { // may be a password, or a PEM line
				keys[i] = "(one without a value)"
			}
		}
		c.notef("Warning: these properties have no effect in this tool: %s",
			strings.Join(slices.Compact(keys), ", "))
	}
	return p.Err
}

// override sets key to the value of an option, if that was given.
func (c *command) override(p *kclient.Properties, key, option string) {
	if c.has(option) {
		p.Values[key] = c.value(option)
	}
}

// topicPattern compiles a topic filter as Kafka's IncludeList does: commas separate alternatives,
// and spaces and surrounding quotes are dropped.
func topicPattern(expr string) (*config.Pattern, error) {
	expr = strings.NewReplacer(",", "|", " ", "").Replace(strings.TrimSpace(expr))
	expr = strings.Trim(expr, `"'`)
	pattern, err := config.CompilePattern(expr)
	if err != nil {
		return nil, failf("%s is an invalid regex.", expr)
	}
	return pattern, nil
}
