"""TPC-H's queries 1, 3, 5, 6 and 12, in SQL that both Spark and DuckDB read."""

from pathlib import Path

QUERIES = [
    """SELECT l_returnflag, l_linestatus, sum(l_quantity), sum(l_extendedprice),
        sum(l_extendedprice * (1 - l_discount)),
        sum(l_extendedprice * (1 - l_discount) * (1 + l_tax)),
        avg(l_quantity), avg(l_extendedprice), avg(l_discount), count(*)
    FROM lineitem WHERE l_shipdate <= DATE '1998-09-02' GROUP BY 1, 2 ORDER BY 1, 2""",
    """SELECT l_orderkey, sum(l_extendedprice * (1 - l_discount)), o_orderdate, o_shippriority
    FROM customer, orders, lineitem
    WHERE c_mktsegment = 'BUILDING' AND c_custkey = o_custkey AND l_orderkey = o_orderkey
        AND o_orderdate < DATE '1995-03-15' AND l_shipdate > DATE '1995-03-15'
    GROUP BY 1, 3, 4 ORDER BY 2 DESC, 3 LIMIT 10""",
    """SELECT n_name, sum(l_extendedprice * (1 - l_discount))
    FROM customer, orders, lineitem, supplier, nation, region
    WHERE c_custkey = o_custkey AND l_orderkey = o_orderkey AND l_suppkey = s_suppkey
        AND c_nationkey = s_nationkey AND s_nationkey = n_nationkey AND n_regionkey = r_regionkey
        AND r_name = 'ASIA' AND year(o_orderdate) = 1994
    GROUP BY 1 ORDER BY 2 DESC""",
    """SELECT sum(l_extendedprice * l_discount) FROM lineitem
    WHERE year(l_shipdate) = 1994 AND l_discount BETWEEN 0.05 AND 0.07 AND l_quantity < 24""",
    """SELECT l_shipmode, count_if(o_orderpriority IN ('1-URGENT', '2-HIGH')),
        count_if(o_orderpriority NOT IN ('1-URGENT', '2-HIGH'))
    FROM orders, lineitem
    WHERE o_orderkey = l_orderkey AND l_shipmode IN ('MAIL', 'SHIP') AND year(l_receiptdate) = 1994
        AND l_commitdate < l_receiptdate AND l_shipdate < l_commitdate
    GROUP BY 1 ORDER BY 1""",
]


def values(rows):
    return [float(x) if hasattr(x, "__float__") else str(x) for row in rows for x in row]


def answers():
    """Returns Spark's and DuckDB's answer to each query."""
    import duckdb
    from pyspark.sql import SparkSession

    spark = SparkSession.builder.config("spark.sql.shuffle.partitions", 4).getOrCreate()
    for table in Path("in").iterdir():
        spark.read.parquet(str(table)).createTempView(table.name)
        duckdb.read_parquet(f"{table}/*").create_view(table.name)
    return [[values(spark.sql(x).collect()), values(duckdb.sql(x).fetchall())] for x in QUERIES]
