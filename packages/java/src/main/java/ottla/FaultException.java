package ottla;

/** The broker has refused a call. */
public final class FaultException extends RuntimeException {
    private static final long serialVersionUID = 1;
    private final int status;

    FaultException(String message, int status) {
        super(message);
        this.status = status;
    }

    /** The status of HTTP. */
    public int status() {
        return status;
    }
}
