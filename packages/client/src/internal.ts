/** What `operator` takes from the SDK beyond its public names. It loads in browsers too. */
