"""The Spark session, the choice of its Java, and access to Hadoop's file systems."""
