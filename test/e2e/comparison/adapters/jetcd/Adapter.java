import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.ClientBuilder;
import io.etcd.jetcd.Watch;
import io.etcd.jetcd.support.Observers;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicReference;

/** The adapter for jetcd. ../../probe.ts describes its protocol. */
public class Adapter {
  static ByteSequence bytes(String text) {
    return ByteSequence.from(text, UTF_8);
  }

  static ByteSequence setting(String variable) {
    return bytes(System.getenv(variable));
  }

  static void report(String line) {
    System.out.println(line.replace('\n', ' '));
  }

  /** jetcd also reports the errors after which it resumes a watch. Only its completion is final. */
  static void watch(Client client, String key) {
    var lastError = new AtomicReference<Throwable>();
    client.getWatchClient().watch(bytes(key), Watch.listener(
        response -> response.getEvents().forEach(e -> report("event " + key + " " + e.getKeyValue().getModRevision())),
        lastError::set,
        () -> report("ended " + key + " " + lastError.get())));
  }

  /** jetcd also reports the errors after which it resumes the renewals. */
  static void lock(Client client) throws Exception {
    long lease = client.getLeaseClient().grant(Long.parseLong(System.getenv("TTL_SECONDS"))).get().getID();
    client.getLeaseClient().keepAlive(lease, Observers.<io.etcd.jetcd.lease.LeaseKeepAliveResponse>builder()
        .onError(error -> {
          if (String.valueOf(error).contains("lease not found")) report("lost " + error);
        })
        .onCompleted(() -> report("lost the renewals have ended"))
        .build());
    client.getLockClient().lock(setting("LOCK"), lease).get();
  }

  static CompletableFuture<Long> call(Client client, String method) {
    return method.equals("put")
        ? client.getKVClient().put(setting("OWN_KEY"), bytes("value")).thenApply(response -> 0L)
        : client.getKVClient().get(setting("BUSY_KEY")).thenApply(found -> found.getKvs().get(0).getModRevision());
  }

  public static void main(String[] args) throws Exception {
    String urls = "http://" + System.getenv("ENDPOINTS").replace(",", ",http://");
    ClientBuilder builder = Client.builder().endpoints(urls.split(","));
    if (!System.getenv("PASSWORD").isEmpty()) builder.user(bytes("root")).password(setting("PASSWORD"));
    Client client = builder.build();
    lock(client);
    watch(client, System.getenv("QUIET_KEY"));
    watch(client, System.getenv("BUSY_KEY"));
    report("ready");
    new BufferedReader(new InputStreamReader(System.in, UTF_8)).lines().map(line -> line.split(" ")).forEach(words ->
        call(client, words[0]).whenComplete((revision, error) ->
            report(error == null ? "ok " + words[1] + " " + revision : "failed " + words[1] + " " + error)));
    System.exit(0);
  }
}
