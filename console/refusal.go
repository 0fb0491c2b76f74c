package console

import (
	"crypto/rand"
	"net/http"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
)

// refuse explains why a client may not use the pages, and how to add a user.
func refuse(w http.ResponseWriter, r *http.Request) {
	reason := "this port has no login, so the console is open only on the broker's own machine, " +
		"and this request does not count as local: " + whyNotLocal(r)
	if ui.CallerOf(r).Local {
		reason = "the Kafka listeners ask for a certificate or a token, so the console needs a " +
			"login too; http.security.protocol=SSL with ssl.client.auth=required takes " +
			"certificates, and PLAINTEXT opens it to every user of this machine"
	}
	ui.Refuse(w, r, reason+"; set http.security.protocol="+passwordProtocol(r)+" and add a user",
		h.P(g.Text(ui.Sentence(reason))), passwordHelp(r))
}

func passwordProtocol(r *http.Request) string {
	if r.TLS != nil {
		return "SASL_SSL"
	}
	return "SASL_PLAINTEXT"
}

func passwordHelp(r *http.Request) g.Node {
	protocol := passwordProtocol(r)
	password := rand.Text() // people paste examples as they are
	jaas := "org.apache.kafka.common.security.plain.PlainLoginModule required " +
		`user_admin="` + password + `";`
	return g.Group{
		h.P(g.Text("Add a user in one of these ways, restart the broker, and log in as admin "+
			"with the password "), h.Code(g.Text(password)), g.Text(". It was generated for this "+
			"page just now; note it, or use your own. Kafka clients are not affected.")),
		ui.Section("In a container",
			h.P(g.Text("A published port is never local. Add to docker run:")),
			ui.Command("-e KAFKA_HTTP_SECURITY_PROTOCOL="+protocol+" \\\n"+
				"-e KAFKA_LISTENER_NAME_HTTP_SASL_ENABLED_MECHANISMS=PLAIN \\\n"+
				"-e KAFKA_LISTENER_NAME_HTTP_PLAIN_SASL_JAAS_CONFIG='"+jaas+"'")),
		ui.Section("In the settings file",
			ui.Command("http.security.protocol="+protocol+"\n"+
				"listener.name.http.sasl.enabled.mechanisms=PLAIN\n"+
				"listener.name.http.plain.sasl.jaas.config="+jaas),
			h.P(g.Text("If the broker has SCRAM or PLAIN users, the first line is enough."))),
		ui.Section("What else changes", h.P(g.Text("/metrics then needs the password too; the "+
			"health probes do not. On a network that others can read, use SASL_SSL, which is "+
			"HTTPS. The command oncelog secure sets that up for all ports."))),
	}
}
