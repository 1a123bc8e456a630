// Exchanges records with the broker at an address, and prints them.

public class LettersAt {
    public static void main(String[] arguments) throws Exception {
        System.out.println(Letters.exchange(arguments[0]));
    }
}
