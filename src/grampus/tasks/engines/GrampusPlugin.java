// Runs in Spark's driver and executors. Workers have no compiler, so commit the class too:
//
//     javac --release 17 -proc:none -g:none -XDstringConcat=inline \
//         -cp "$SPARK_HOME/jars/*" GrampusPlugin.java

import java.io.FileWriter;
import java.io.IOException;
import java.util.Map;
import org.apache.spark.SparkConf;
import org.apache.spark.SparkContext;
import org.apache.spark.api.plugin.DriverPlugin;
import org.apache.spark.api.plugin.ExecutorPlugin;
import org.apache.spark.api.plugin.PluginContext;
import org.apache.spark.api.plugin.SparkPlugin;

public class GrampusPlugin implements SparkPlugin, DriverPlugin {
    public DriverPlugin driverPlugin() {
        return this;
    }

    /**
     * Makes Hadoop resolve relative paths in the task's folder, as it does in the driver. Java has
     * read this property already, so the files that Spark ships stay in the executor's own folder.
     */
    public ExecutorPlugin executorPlugin() {
        if (System.getenv("SPARK_EXECUTOR_DIRS") != null) { // Only Spark's worker sets it.
            System.setProperty("user.dir", System.getenv("_GRAMPUS_SPARK_CWD"));
        }
        return null;
    }

    /** Checks a new session's settings. Spark would wait forever for executors that don't fit. */
    public Map<String, String> init(SparkContext session, PluginContext context) {
        SparkConf conf = context.conf();
        if (conf.get("spark.master").equals(conf.get("spark.grampus.master"))) {
            checkSize(conf);
        } else if (conf.getInt("spark.grampus.nodes", 1) > 1) {
            warn("a Spark session sets its own master, so it doesn't use the task's cluster:"
                + " remove `.master(...)` or `--master`");
        }
        return Map.of();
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
