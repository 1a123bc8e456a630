package ottla;

/** Carries a report into the output of a failed test, as a suppressed exception. A stack trace would only be noise. */
final class BrokerReport extends Exception {
    private static final long serialVersionUID = 1;

    BrokerReport(String message) {
        super(message, null, false, false);
    }
}
