import static java.util.Map.entry;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.SaslAuthenticationException;
import org.apache.kafka.common.errors.SslAuthenticationException;

/** The scenarios with logins and TLS: with what is right a record goes to the topic and comes back, with what is wrong nobody gets in. */
final class Logins {
    static final Map<String, Talk.Scenario> SCENARIOS = Map.ofEntries(
        entry("login-plain", topic -> password(topic, "PLAIN", "plain.Plain", "adminplain", "admin-secret",
            "Authentication failed: Invalid username or password")),
        entry("login-scram-256", topic -> password(topic, "SCRAM-SHA-256", "scram.Scram", "adminscram256", "admin-secret-256",
            "Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-256")),
        entry("login-scram-512", topic -> password(topic, "SCRAM-SHA-512", "scram.Scram", "adminscram512", "admin-secret-512",
            "Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-512")),
        entry("login-oauthbearer", Logins::token),
        entry("login-delegation-token", Logins::delegationToken),
        entry("login-gssapi", Logins::kerberos),
        entry("login-certificate", Logins::certificate));

    private static final String CERTIFICATES = System.getenv("CERTIFICATES");

    private Logins() {}

    private static void password(String topic, String mechanism, String module, String user, String password, String refusal)
            throws Exception {
        for (String listener : List.of("SASL_PLAINTEXT", "SASL_SSL")) {
            worksWith(topic, login(listener, mechanism, module, "username=\"" + user + "\" password=\"" + password + "\""));
            for (String wrong : List.of("username=\"" + user + "\" password=\"wrong\"", "username=\"nobody\" password=\"" + password + "\"")) {
                Talk.same(refused(login(listener, mechanism, module, wrong), SaslAuthenticationException.class), refusal);
            }
        }
    }

    private static void token(String topic) throws Exception {
        for (String listener : List.of("SASL_PLAINTEXT", "SASL_SSL")) {
            worksWith(topic, login(listener, "OAUTHBEARER", "oauthbearer.OAuthBearer", "unsecuredLoginStringClaim_sub=\"alice\""));
        }
    }

    private static void delegationToken(String topic) throws Exception {
        String refusal = "Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-256";
        for (String listener : List.of("SASL_PLAINTEXT", "SASL_SSL")) {
            try (var owner = Admin.create(login(listener, "PLAIN", "plain.Plain", "username=\"adminplain\" password=\"admin-secret\""))) {
                var token = owner.createDelegationToken().delegationToken().get();
                Talk.same(token.tokenInfo().ownerAsString(), "User:adminplain");
                String options = "tokenauth=\"true\" username=\"" + token.tokenInfo().tokenId() + "\" password=\"%s\"";
                var right = login(listener, "SCRAM-SHA-256", "scram.Scram", options.formatted(token.hmacAsBase64String()));
                var wrong = login(listener, "SCRAM-SHA-256", "scram.Scram", options.formatted("wrong"));
                Talk.eventually(() -> {
                    worksWith(topic, right);
                    return null;
                });
                Talk.same(refused(wrong, SaslAuthenticationException.class), refusal);
                owner.expireDelegationToken(token.hmac()).expiryTimestamp().get();
                Talk.same(Talk.eventually(() -> refused(right, SaslAuthenticationException.class)), refusal);
            }
        }
    }

    private static void kerberos(String topic) throws Exception {
        worksWith(topic, ticketFor("kafka"));
        Talk.same(refused(ticketFor("other"), SaslAuthenticationException.class),
            "Authentication failed during authentication due to invalid credentials with SASL mechanism GSSAPI");
    }

    private static Map<String, Object> ticketFor(String service) {
        return Map.of("bootstrap.servers", System.getenv("KERBEROS"), "security.protocol", "SASL_PLAINTEXT", "sasl.mechanism", "GSSAPI",
            "sasl.jaas.config", "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true principal=\"alice\" keyTab=\""
                + System.getenv("REALM") + "/alice.keytab\" serviceName=\"" + service + "\";");
    }

    private static void certificate(String topic) throws Exception {
        Map<String, Object> trusting = connect("SSL", "ca");
        Map<String, Object> known = new HashMap<>(trusting);
        known.putAll(Map.of("ssl.keystore.type", "PEM", "ssl.keystore.location", CERTIFICATES + "/client.pem"));
        worksWith(topic, known);
        refused(trusting, SslAuthenticationException.class);
        refused(connect("SSL", "stranger"), SslAuthenticationException.class);
    }

    private static Map<String, Object> connect(String listener, String authority) {
        return Map.of("bootstrap.servers", System.getenv(listener), "security.protocol", listener,
            "ssl.truststore.type", "PEM", "ssl.truststore.location", CERTIFICATES + "/" + authority + ".pem");
    }

    private static Map<String, Object> login(String listener, String mechanism, String module, String options) {
        Map<String, Object> config = new HashMap<>(connect(listener, "ca"));
        config.putAll(Map.of("sasl.mechanism", mechanism,
            "sasl.jaas.config", "org.apache.kafka.common.security." + module + "LoginModule required " + options + ";"));
        return config;
    }

    private static void worksWith(String topic, Map<String, Object> config) throws Exception {
        long offset = Scenarios.produce(Scenarios.numbers(topic, 0, 1), config).get(0);
        try (var consumer = Scenarios.consumer(config)) {
            TopicPartition partition = new TopicPartition(topic, 0);
            consumer.assign(List.of(partition));
            consumer.seek(partition, offset);
            Talk.same(Scenarios.texts(Scenarios.poll(consumer, 1)), Scenarios.texts(0, 1));
        }
    }

    private static String refused(Map<String, Object> config, Class<? extends Exception> wanted) throws Exception {
        try (var admin = Admin.create(config)) {
            admin.describeCluster().nodes().get();
        } catch (ExecutionException failure) {
            Talk.same(failure.getCause().getClass(), wanted);
            return failure.getCause().getMessage();
        }
        throw new AssertionError("not refused");
    }
}
