// Runs in Spark's driver and executors. Workers have no compiler, so commit the class too:
//
//     javac --release 17 -proc:none -g:none -XDstringConcat=inline \
//         -cp "$SPARK_HOME/jars/*" GrampusPlugin.java

import java.io.File;
import java.io.FileWriter;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.spark.SparkConf;
import org.apache.spark.SparkContext;
import org.apache.spark.api.plugin.DriverPlugin;
import org.apache.spark.api.plugin.ExecutorPlugin;
import org.apache.spark.api.plugin.PluginContext;
import org.apache.spark.api.plugin.SparkPlugin;
import scala.jdk.javaapi.CollectionConverters;

public class GrampusPlugin implements SparkPlugin, DriverPlugin, ExecutorPlugin {
    private static final String CWD = "_GRAMPUS_SPARK_CWD";
    /** The driver's working directory, relative to the task's. `spark_python.py` reads it too. */
    private static final String SUBFOLDER = "_GRAMPUS_SPARK_SUBFOLDER";

    /** The file which says that this session has all of the cluster's processors, or null. */
    private Path claim;
    private SparkContext session;
    /** In an executor: its line to the driver, and the entries of its folder that it has seen. */
    private PluginContext driver;
    private final Set<String> seen = ConcurrentHashMap.newKeySet();

    public DriverPlugin driverPlugin() {
        return this;
    }

    /**
     * Makes Hadoop resolve relative paths as it does in the driver. Java has read this property
     * already, so the files that Spark ships stay in the executor's own folder.
     */
    public ExecutorPlugin executorPlugin() {
        if (System.getenv("SPARK_EXECUTOR_DIRS") != null) { // Only Spark's worker sets it.
            String subfolder = System.getenv().getOrDefault(SUBFOLDER, "");
            Path folder = Path.of(System.getenv(CWD)).resolve(subfolder);
            System.setProperty("user.dir", folder.toString());
            return this;
        }
        return null;
    }

    public void init(PluginContext context, Map<String, String> fromDriver) {
        driver = context;
        onTaskStart();
    }

    /** Marks the archives that Spark has unpacked by now, for `spark_leftovers.py`. */
    public void onTaskStart() {
        try {
            for (String name : new File(".").list()) {
                if (seen.add(name) && new File(name).isDirectory() && (Boolean) driver.ask(name)) {
                    new File(".archive-" + name).createNewFile();
                }
            }
        } catch (Exception error) {
            // That costs only a needless warning.
        }
    }

    /** Tells an executor whether a folder with this name is one of the session's archives. */
    public Object receive(Object name) {
        for (String archive : CollectionConverters.asJava(session.listArchives())) {
            URI address = URI.create(archive);
            String alias = address.getFragment();
            if (name.equals(alias == null ? new File(address.getPath()).getName() : alias)) {
                return true;
            }
        }
        return false;
    }

    /** Checks a new session's settings. Spark would wait forever for executors that don't fit. */
    public Map<String, String> init(SparkContext session, PluginContext context) {
        this.session = session;
        SparkConf conf = context.conf();
        if (conf.get("spark.master").equals(conf.get("spark.grampus.master"))) {
            checkSize(conf);
            checkShuffleService(conf);
            try {
                checkAddress(conf);
                session.executorEnvs().put(SUBFOLDER, findSubfolder());
                claimProcessors(conf);
            } catch (IOException error) {
                throw new UncheckedIOException(error);
            }
        } else if (conf.getInt("spark.grampus.nodes", 1) > 1) {
            warn("a Spark session sets its own master, so it doesn't use the task's cluster:"
                + " remove `.master(...)` or `--master`");
        }
        return Map.of();
    }

    public void shutdown() {
        if (claim != null) {
            claim.toFile().delete();
        }
    }

    /** The path is absolute if the driver has left the task's folder. */
    private static String findSubfolder() throws IOException {
        Path own = Path.of("").toRealPath();
        Path task = Path.of(System.getenv(CWD)).toRealPath();
        return (own.startsWith(task) ? task.relativize(own) : own).toString();
    }

    /**
     * Sessions take turns. But a program that starts another one usually waits for it, and would
     * never give up its executors.
     */
    private void claimProcessors(SparkConf conf) throws IOException {
        Path folder = Path.of(conf.get("spark.grampus.claims"));
        ProcessHandle java = ProcessHandle.current();
        boolean servesPython = System.getenv("_PYSPARK_DRIVER_CONN_INFO_PATH") != null;
        ProcessHandle program = servesPython ? java.parent().orElse(java) : java;
        Optional<ProcessHandle> parent = program.parent();
        for (; parent.isPresent(); parent = parent.get().parent()) {
            if (isClaimed(folder.resolve("session-" + parent.get().pid()))) {
                throw new IllegalStateException(
                    "the program that started this one has a Spark session with all of the task's"
                    + " executors, so this session would get none: call `spark.stop()` there first");
            }
        }
        long cpus = conf.getLong("spark.grampus.cpu", 0L);
        if (conf.getLong("spark.cores.max", 0L) >= cpus * conf.getLong("spark.grampus.nodes", 1L)
                && conf.getLong("spark.executor.cores", cpus) == cpus
                && !conf.getBoolean("spark.dynamicAllocation.enabled", false)) {
            claim = folder.resolve("session-" + program.pid());
            Files.writeString(claim, Long.toString(java.pid()));
        }
    }

    /** A claim ends with the Java process that made it. */
    private static boolean isClaimed(Path file) {
        try {
            return ProcessHandle.of(Long.parseLong(Files.readString(file))).isPresent();
        } catch (IOException | NumberFormatException error) {
            return false;
        }
    }

    /** Executors would fail to register with it, and be replaced again and again. */
    private static void checkShuffleService(SparkConf conf) {
        if (conf.getBoolean("spark.shuffle.service.enabled", false)) {
            throw new IllegalArgumentException(
                "spark.shuffle.service.enabled is true, but the task's cluster has no such service:"
                + " remove that setting");
        }
    }

    private static void checkAddress(SparkConf conf) throws IOException {
        if (isLoopback(conf.get("spark.grampus.host"))) {
            return;
        }
        for (String setting : new String[] {"spark.driver.host", "spark.driver.bindAddress"}) {
            if (conf.contains(setting) && isLoopback(conf.get(setting))) {
                warn(setting + " is a loopback address, so executors on the other nodes can't"
                    + " reach the driver: remove that setting");
            }
        }
    }

    private static boolean isLoopback(String host) throws IOException {
        return InetAddress.getByName(host).isLoopbackAddress();
    }

    private static void checkSize(SparkConf conf) {
        long cpus = conf.getLong("spark.grampus.cpu", 0L);
        long gpus = conf.getLong("spark.grampus.gpu", 0L);
        long memory = conf.getSizeAsMb("spark.grampus.memory");
        long cores = conf.getLong("spark.executor.cores", cpus);
        long heap = conf.getSizeAsMb("spark.executor.memory");
        long ownGpus = conf.getLong("spark.executor.resource.gpu.amount", 0L);
        require(heap <= memory, conf, "spark.executor.memory", "memory");
        require(cores <= cpus, conf, "spark.executor.cores", "cpu");
        require(conf.getDouble("spark.task.cpus", 1.0) <= cpus, conf, "spark.task.cpus", "cpu");
        require(ownGpus <= gpus, conf, "spark.executor.resource.gpu.amount", "gpu");
        long executors = cpus / Math.max(cores, 1L);
        if (executors * heap > memory || executors * ownGpus > gpus) {
            warn("with spark.executor.cores=" + cores + ", a node needs " + executors + " executors"
                + " to use its processors, and they don't all fit: remove that setting, or give"
                + " each executor less memory or fewer GPUs");
        }
    }

    private static void require(boolean fits, SparkConf conf, String setting, String resource) {
        if (!fits) {
            throw new IllegalArgumentException(
                setting + " is " + conf.get(setting) + ", but each node has "
                + conf.get("spark.grampus." + resource) + ": remove that setting, or raise `"
                + resource + "` in the task's `resources`");
        }
    }

    /** Works like `run_warnings.warn`, for text that needs no escaping in JSON. */
    private static void warn(String text) {
        System.err.println("grampus: " + text);
        String path = System.getenv("GRAMPUS_METRICS");
        if (path == null) {
            return;
        }
        try (FileWriter stream = new FileWriter(path, true)) {
            stream.write("{\"warning\": \"" + text + "\"}\n");
        } catch (IOException error) {
            // The log still has it.
        }
    }
}
