"""The load from which the compiler learns what is hot: see compat-tests/train and docker/compile.

What runs rarely here is compiled for size. LLVM's thresholds are percentiles of all counts, so a loop over each byte or record can make the paths
of requests look cold. Hence there are many small requests, little is compressed, and the counts of the tools that generate load are dropped.

Amounts are numbers of requests and not seconds, so that a slow machine gives the same proportions.
Java, librdkafka and bench/generator judge the result, so they must not be used here."""
