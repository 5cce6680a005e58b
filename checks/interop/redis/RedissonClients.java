import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RRateLimiter;
import org.redisson.api.RateType;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/** Redisson, for libraries.py ({@code defaults PORT PORT}) and failover.py ({@code lock ...}). */
public final class RedissonClients {
  private RedissonClients() {}

  public static void main(String[] arguments) {
    try {
      if (arguments[0].equals("defaults")) {
        checkDefaults(connect(arguments[1]), connect(arguments[2]));
      } else {
        obey(Integer.parseInt(arguments[1]), arguments[2].split(","));
      }
      System.exit(0);
    } catch (Exception error) {
      error.printStackTrace();
      System.exit(1);
    }
  }

  private static RedissonClient connect(String port) {
    Config config = new Config();
    config.useSingleServer().setAddress("redis://127.0.0.1:" + port);
    return Redisson.create(config);
  }

  private static void checkDefaults(RedissonClient one, RedissonClient other) throws Exception {
    one.getLock("lock").lock(1, TimeUnit.HOURS);
    require(!other.getLock("lock").tryLock(), "the lock has two holders");
    // Only the message of the unlock ends this wait in time.
    CompletableFuture<Void> waiting = other.getLock("lock").lockAsync().toCompletableFuture();
    Thread.sleep(1000);
    require(!waiting.isDone(), "the second client has not waited");
    one.getLock("lock").unlock();
    waiting.get(60, TimeUnit.SECONDS);

    one.getRateLimiter("rate").trySetRate(RateType.OVERALL, 5, Duration.ofHours(1));
    int granted = 0;
    for (int hit = 0; hit < 12; hit++) {
      RRateLimiter limiter = (hit % 2 == 0 ? one : other).getRateLimiter("rate");
      granted += limiter.tryAcquire() ? 1 : 0;
    }
    require(granted == 5, granted + " hits are granted");
    // The permits of a short window return, which unpacks their records.
    RRateLimiter fast = one.getRateLimiter("fast");
    fast.trySetRate(RateType.OVERALL, 1, Duration.ofMillis(200));
    for (int hit = 0; hit < 3; hit++) {
      require(fast.tryAcquire(Duration.ofSeconds(60)), "a permit does not return");
    }
  }

  /** Answers each line {@code SECONDS KEY} of the input. 0 seconds release the lock. */
  private static void obey(int timeoutMs, String[] sentinels) throws Exception {
    Config config = new Config();
    var servers = config.useSentinelServers().setMasterName("mymaster");
    servers.setRetryAttempts(0).setTimeout(timeoutMs);
    for (String sentinel : sentinels) {
      servers.addSentinelAddress("redis://" + sentinel);
    }
    RedissonClient client = Redisson.create(config);
    var input = new BufferedReader(new InputStreamReader(System.in));
    // Locks are reentrant, so each attempt has the ID of another thread.
    long thread = 0;
    for (String line = input.readLine(); line != null; line = input.readLine()) {
      String[] words = line.split(" ", 2);
      RLock lock = client.getLock(words[1]);
      long seconds = Long.parseLong(words[0]);
      try {
        var done =
            seconds == 0
                ? lock.unlockAsync(thread)
                : lock.tryLockAsync(0, seconds, TimeUnit.SECONDS, ++thread);
        System.out.println(done.toCompletableFuture().get(90, TimeUnit.SECONDS));
      } catch (Exception error) {
        System.out.println(error.toString().lines().findFirst().orElse(""));
      }
    }
  }

  private static void require(boolean holds, String otherwise) {
    if (!holds) {
      throw new IllegalStateException(otherwise);
    }
  }
}
