import java.io.FileReader;
import java.util.*;
import javax.security.auth.callback.*;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.*;

/**
 * The Java client of clients.sh; its login is in ID.properties. With the three arguments of Suite,
 * it runs that suite's steps as admin.
 */
public class Client extends Suite {
    public static void main(String[] args) throws Exception {
        common.load(new FileReader((args.length == 3 ? "admin" : args[5]) + ".properties"));
        if (args.length == 3) Suite.main(args);
        boot = args[0];
        String topic = args[4], id = args[5];
        List<String> want = new ArrayList<>();
        try (var p = producer("transactional.id", id); var c = consumer("group.id", id,
                 "isolation.level", "read_committed")) {
            p.initTransactions();
            long end = System.nanoTime() + Long.parseLong(args[6]) * 1_000_000_000L;
            for (int n = 0; n < 2 || System.nanoTime() < end; n++) {
                p.beginTransaction();
                p.send(new ProducerRecord<>(topic, "" + n)).get();
                if (n % 2 == 0) {
                    p.abortTransaction();
                } else {
                    p.commitTransaction();
                    want.add("" + n);
                }
                Thread.sleep(50);
            }
            c.subscribe(List.of(topic));
            eq(values(poll(c, want.size(), 40)), want, "committed");
        }
    }

    record Token(String value, Set<String> scope, long lifetimeMs, String principalName,
        Long startTimeMs) implements OAuthBearerToken {}

    /** Presents the JAAS password as a bearer token. */
    public static class Bearer implements AuthenticateCallbackHandler {
        Token token;

        public void configure(Map<String, ?> c, String mechanism, List<AppConfigurationEntry> e) {
            Map<String, ?> options = e.get(0).getOptions();
            long now = System.currentTimeMillis();
            token = new Token((String) options.get("password"), Set.of(), now + 3_600_000,
                (String) options.get("username"), now);
        }

        public void handle(Callback[] callbacks) throws UnsupportedCallbackException {
            for (Callback c : callbacks) {
                if (c instanceof OAuthBearerTokenCallback t) t.token(token);
                else throw new UnsupportedCallbackException(c);
            }
        }

        public void close() {}
    }
}
