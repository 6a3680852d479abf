import java.util.List;
import org.apache.spark.api.java.JavaSparkContext;

public class Numbers {
    public static void main(String[] arguments) {
        try (JavaSparkContext spark = new JavaSparkContext()) {
            spark.parallelize(List.of(1, 2, 3, 4), 4).map(x -> x * x).saveAsTextFile(arguments[0]);
        }
    }
}
