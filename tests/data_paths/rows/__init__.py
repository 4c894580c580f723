"""The rows of the table. The table finds every subclass of `Row` that these modules define."""
